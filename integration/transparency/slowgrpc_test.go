package transparency

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	testgrpc "google.golang.org/grpc/interop/grpc_testing"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// responseDelay is long enough to expose a proxy that sends keepalive pings too often. A gRPC server closes
// the connection after the third ping within five minutes.
const responseDelay = 75 * time.Second

// slowService responds after responseDelay.
type slowService struct {
	testgrpc.UnimplementedTestServiceServer
}

func (slowService) UnaryCall(ctx context.Context, in *testgrpc.SimpleRequest) (*testgrpc.SimpleResponse, error) {
	if !notify.Sleep(ctx, responseDelay) {
		return nil, ctx.Err()
	}
	return &testgrpc.SimpleResponse{Payload: in.GetPayload()}, nil
}

// slowPythonServer is the source of a Python server that behaves like slowService. It covers the gRPC C core
// that Python, Ruby, PHP and C++ share.
const slowPythonServer = `
import concurrent.futures, grpc, sys, time
def answer(request, context):
    time.sleep(75)
    return b''
class Every(grpc.GenericRpcHandler):
    def service(self, details):
        return grpc.unary_unary_rpc_method_handler(answer)
server = grpc.server(concurrent.futures.ThreadPoolExecutor(4))
server.add_generic_rpc_handlers((Every(),))
server.add_insecure_port(sys.argv[1])
server.start()
server.wait_for_termination()
`

// Real gRPC servers limit keepalive pings. A call that takes more than a minute must still succeed.
func TestClientsOfSlowGRPCServersGetResponses(t *testing.T) {
	if !isFullSize {
		t.Skip("it takes more than a minute: SLIMFAAS_FULL=1")
	}
	listener, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	testgrpc.RegisterTestServiceServer(server, slowService{})
	go func() { _ = server.Serve(listener) }() // until Stop
	t.Cleanup(server.Stop)
	addressByFunction := map[string]string{"golang": listener.Addr().String()}
	if exec.CommandContext(t.Context(), "/usr/bin/python3", "-c", "import grpc").Run() == nil {
		addressByFunction["python"] = testkit.FreeAddresses(t, 1)[0]
		python := exec.CommandContext(t.Context(), "/usr/bin/python3", "-c", slowPythonServer, addressByFunction["python"])
		if err := python.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = python.Wait() }) // killed when the test's context is cancelled
	} else {
		t.Log("Debian's python3-grpcio is not installed")
	}
	var manifest strings.Builder
	for name, address := range addressByFunction {
		fmt.Fprintf(&manifest, "  %s:\n    debugUrl: http://%s\n    health: {tcp: true}\n", name, address)
	}
	c := cluster.Start(t, cluster.Options{Queues: 1, Programs: basePrograms, Functions: manifest.String()})
	for name := range addressByFunction {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			conn, err := grpc.NewClient("passthrough:///"+strings.TrimPrefix(c.URL(0), "http://"),
				grpc.WithAuthority(name+".localhost"),
				grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			resp, err := testgrpc.NewTestServiceClient(conn).UnaryCall(t.Context(), &testgrpc.SimpleRequest{
				Payload: &testgrpc.Payload{Body: []byte("x")},
			})
			if err != nil {
				t.Errorf("after %v of silence: %v, %v", responseDelay, resp, err)
			}
		})
	}
}
