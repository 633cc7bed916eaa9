// Command peer is the system that the queue is benchmarked against. It runs either one node of a NATS JetStream
// cluster with file storage, or a net/http gateway that publishes requests to a stream, as the OpenFaaS gateway does.
//
//	peer server  NAME DIR CLIENT-PORT ROUTE-PORT ALL-ROUTE-PORTS always|default
//	peer gateway ADDRESS NATS-URL [FUNCTION,LIMIT,URL]...
//
// For each function in its arguments, the gateway also delivers the stored calls to URL, at most LIMIT at a time.
// The functions NAME-0, NAME-1 and so on each get all calls to NAME, like the subscribers of a stream.
//
// It prints "ready" once it has started, and exits on SIGTERM. The gateway may print it just before it listens, so
// clients must retry their first connection.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
)

const maxBodyBytes = 1 << 20

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	err := errors.New("usage: peer server|gateway …")
	switch {
	case len(os.Args) == 8 && os.Args[1] == "server":
		err = runServer(ctx, os.Args[2:])
	case len(os.Args) >= 4 && os.Args[1] == "gateway":
		err = runGateway(ctx, os.Args[2], os.Args[3], os.Args[4:])
	}
	if err != nil {
		log.Fatal(err)
	}
}

// runServer runs one JetStream node until ctx is done. args holds the six arguments of "peer server": the
// node's name, its data directory, its client port, its route port, the comma-separated route ports of all
// nodes, and the fsync mode ("always" syncs every write). A route is NATS's term for a connection between two
// nodes.
func runServer(ctx context.Context, args []string) error {
	clientPort, err := strconv.Atoi(args[2])
	if err != nil {
		return fmt.Errorf("reading the client port: %w", err)
	}
	routePort, err := strconv.Atoi(args[3])
	if err != nil {
		return fmt.Errorf("reading the route port: %w", err)
	}
	options := &server.Options{
		ServerName: args[0],
		Host:       "127.0.0.1",
		Port:       clientPort,
		NoSigs:     true,
		NoLog:      true,
		JetStream:  true,
		StoreDir:   args[1],
		SyncAlways: args[5] == "always",
	}
	if routePorts := strings.Split(args[4], ","); len(routePorts) > 1 {
		options.Cluster = server.ClusterOpts{Name: "peer", Host: "127.0.0.1", Port: routePort}
		for _, port := range routePorts {
			options.Routes = append(options.Routes, &url.URL{Scheme: "nats", Host: "127.0.0.1:" + port})
		}
	}
	s, err := server.NewServer(options)
	if err != nil {
		return fmt.Errorf("making the server: %w", err)
	}
	s.Start()
	if !s.ReadyForConnections(10 * time.Second) {
		return errors.New("not ready for connections after 10 s")
	}
	fmt.Println("ready")
	<-ctx.Done()
	s.Shutdown()
	s.WaitForShutdown()
	return nil
}

// runGateway serves POST /async-function/NAME/…. It publishes each request to the subject calls.NAME and
// responds with 202 once the stream has acknowledged it.
func runGateway(ctx context.Context, address, natsURL string, consumers []string) error {
	conn, err := nats.Connect(natsURL, nats.MaxReconnects(-1))
	if err != nil {
		return fmt.Errorf("connecting to NATS: %w", err)
	}
	defer conn.Close()
	jetStream, err := conn.JetStream()
	if err != nil {
		return fmt.Errorf("opening JetStream: %w", err)
	}
	for _, spec := range consumers {
		if err := startConsumer(ctx, conn, spec); err != nil {
			return fmt.Errorf("starting the consumer %s: %w", spec, err)
		}
	}
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		nameAndPath, ok := strings.CutPrefix(r.URL.Path, "/async-function/")
		if !ok {
			http.NotFound(w, r)
			return
		}
		functionName, path, _ := strings.Cut(nameAndPath, "/")
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBodyBytes))
		if err != nil {
			http.Error(w, "body", http.StatusBadRequest)
			return
		}
		header := make(nats.Header, len(r.Header)+3)
		maps.Copy(header, r.Header)
		header["X-Method"] = []string{r.Method}
		header["X-Path"] = []string{path}
		header["X-Query"] = []string{r.URL.RawQuery}
		if _, err := jetStream.PublishMsg(&nats.Msg{
			Subject: "calls." + functionName,
			Header:  header,
			Data:    body,
		}); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.WriteHeader(http.StatusAccepted)
	})
	s := &http.Server{Addr: address, Handler: handler, ReadHeaderTimeout: 5 * time.Second}
	serveErr := make(chan error, 1)
	go func() { serveErr <- s.ListenAndServe() }()
	fmt.Println("ready") // clients retry until the listener is up
	select {
	case err := <-serveErr:
		return err
	case <-ctx.Done():
		return s.Close()
	}
}
