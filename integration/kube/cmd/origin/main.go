// Command origin is an application whose requests name the namespace that they come from. It uses only short names, and
// prints what it sends and receives, so that a test can find each request that was lost or reached another namespace.
//
//	origin serve          print "got ID" for each request, whose path is /ID; report an ID with "callback" later
//	origin send KIND...   send one request of each kind, and print "sent ID" or "failed ID: REASON"
//	origin repeat KIND... send them again and again, and serve meanwhile
//	origin report ID      call the function api with that ID, as a job run
//
// An ID has the form NAMESPACE_KIND_RANDOM. NAMESPACE and SLIMFAAS_URL come from the environment.
package main

import (
	"crypto/rand"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"
	"time"
)

const (
	timeout  = 30 * time.Second
	interval = 500 * time.Millisecond
)

// paths has the route of each kind of request. Any other kind is a route itself, with colons for its slashes.
var paths = map[string]string{
	"sync":     "/function/api/",
	"async":    "/async-function/api/",
	"callback": "/async-function/api/",
	"event":    "/publish-event/paid/",
	"stream":   "/publish-stream/orders/",
	"private":  "/publish-stream/refunds/",
	"worker":   "/async-function/pdf/",
}

// client opens a connection for each request, like a short-lived program.
var client = &http.Client{Timeout: timeout, Transport: &http.Transport{DisableKeepAlives: true}}

func main() {
	log.SetFlags(0)
	mode, args := os.Args[1], os.Args[2:]
	switch mode {
	case "report":
		if err := post("/function/api/"+args[0], ""); err != nil {
			log.Fatal(err)
		}
	case "send":
		sendAll(args)
	case "repeat":
		go func() {
			for range time.Tick(interval) {
				sendAll(args)
			}
		}()
		fallthrough
	default:
		server := &http.Server{Addr: ":8080", Handler: http.HandlerFunc(serve), ReadHeaderTimeout: timeout}
		log.Fatal(server.ListenAndServe())
	}
}

func sendAll(kinds []string) {
	for _, kind := range kinds {
		id := os.Getenv("NAMESPACE") + "_" + kind + "_" + rand.Text()
		path, body := strings.ReplaceAll(kind, ":", "/")+id, ""
		switch {
		case paths[kind] != "":
			path = paths[kind] + id
		case kind == "job":
			path, body = "/job/payout", `{"Args":["report","`+id+`"]}`
		}
		if err := post(path, body); err != nil {
			log.Printf("failed %s: %v", id, err)
		} else {
			log.Printf("sent %s", id)
		}
	}
}

func post(path, body string) error {
	response, err := client.Post(os.Getenv("SLIMFAAS_URL")+path, "application/json", strings.NewReader(body))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s: %s", response.Status, strings.TrimSpace(string(text)))
	}
	return err
}

func serve(w http.ResponseWriter, r *http.Request) {
	id := strings.TrimPrefix(r.URL.Path, "/")
	if name := r.Header.Get("SlimFaas-Stream-Name"); strings.Contains(name, "@") {
		log.Printf("failed %q: the stream is called %q", id, name)
	}
	if !strings.Contains(id, "_callback_") {
		log.Printf("got %q", id)
		return
	}
	w.WriteHeader(http.StatusAccepted)
	callback := "/async-function-callback/api/" + r.Header.Get("SlimFaas-Element-Id") + "/success"
	time.AfterFunc(interval, func() {
		if err := post(callback, ""); err != nil {
			log.Printf("failed %q: %v", id, err)
		} else {
			log.Printf("got %q", id)
		}
	})
}
