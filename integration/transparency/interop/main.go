// Command interop runs the server and the cases of grpc-go's interoperability tests. Unlike grpc-go's own client, it
// does not link xDS, which takes minutes to compile.
package main

import (
	"context"
	"flag"
	"log"
	"net"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/interop"
	testgrpc "google.golang.org/grpc/interop/grpc_testing"
)

var (
	address = flag.String("address", "", "the server's address; without it, serve on $PORT")
	host    = flag.String("host", "", "the server's name")
	caFile  = flag.String("ca", "", "use TLS, and trust the certificate in this file")
	quiet   = flag.Duration("quiet", 0, "how long a watch is quiet")
)

// cases exit if they fail.
var cases = map[string]func(context.Context, testgrpc.TestServiceClient, ...grpc.CallOption){
	"empty_unary":                 interop.DoEmptyUnaryCall,
	"large_unary":                 interop.DoLargeUnaryCall,
	"client_streaming":            interop.DoClientStreaming,
	"server_streaming":            interop.DoServerStreaming,
	"ping_pong":                   interop.DoPingPong,
	"empty_stream":                interop.DoEmptyStream,
	"timeout_on_sleeping_server":  interop.DoTimeoutOnSleepingServer,
	"cancel_after_begin":          interop.DoCancelAfterBegin,
	"cancel_after_first_response": interop.DoCancelAfterFirstResponse,
	"custom_metadata":             interop.DoCustomMetadata,
	"status_code_and_message":     interop.DoStatusCodeAndMessage,
	"special_status_message":      interop.DoSpecialStatusMessage,
}

func main() {
	flag.Parse()
	if *address == "" {
		l, err := net.Listen("tcp", "127.0.0.1:"+os.Getenv("PORT"))
		must(err)
		server := grpc.NewServer()
		testgrpc.RegisterTestServiceServer(server, interop.NewTestServer())
		log.Fatal(server.Serve(l))
	}
	ctx := context.Background()
	conn := dial()
	client := testgrpc.NewTestServiceClient(conn)
	switch name := flag.Arg(0); name {
	case "unimplemented_method":
		interop.DoUnimplementedMethod(ctx, conn)
	case "unimplemented_service":
		interop.DoUnimplementedService(ctx, testgrpc.NewUnimplementedServiceClient(conn))
	case "quiet_before_header":
		watch(ctx, client, *quiet)
	case "quiet_after_header":
		watch(ctx, client, 0, *quiet)
	default:
		cases[name](ctx, client)
	}
}

func dial() *grpc.ClientConn {
	security := insecure.NewCredentials()
	if *caFile != "" {
		var err error
		security, err = credentials.NewClientTLSFromFile(*caFile, "")
		must(err)
	}
	conn, err := grpc.NewClient("passthrough:///"+*address,
		grpc.WithTransportCredentials(security), grpc.WithAuthority(*host), grpc.WithNoProxy())
	must(err)
	return conn
}

// watch receives an event after each of the pauses. Like a client of etcd, it leaves its side of the stream open.
func watch(ctx context.Context, client testgrpc.TestServiceClient, pauses ...time.Duration) {
	stream, err := client.FullDuplexCall(ctx)
	must(err)
	for _, pause := range pauses {
		events := []*testgrpc.ResponseParameters{{Size: 1, IntervalUs: int32(pause.Microseconds())}}
		must(stream.Send(&testgrpc.StreamingOutputCallRequest{ResponseParameters: events}))
		_, err = stream.Recv()
		must(err)
	}
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
