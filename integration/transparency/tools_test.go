package transparency

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"net/http/cgi"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/websocket"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	testgrpc "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// toolTests use commands and libraries whose protocols go beyond one request and response. baseAddress is the
// function's host:port with an optional path prefix.
var toolTests = map[string]func(t *testing.T, baseAddress, gitDir string){
	"git": testGit, "gRPC": testGRPC, "docker exec": testDockerExec, "kubectl exec": testKubectlExec,
}

func runTool(t *testing.T, st *clientStack, test func(t *testing.T, baseAddress, gitDir string)) {
	t.Run("direct", func(t *testing.T) { test(t, st.apps["app"].address, st.apps["app"].gitDir) })
	t.Run("through SlimFaas", func(t *testing.T) { test(t, st.edgeAddress+"/function/app", st.apps["app"].gitDir) })
}

// runCommand runs a program with a temporary home directory and no HTTP proxy, and returns its output.
func runCommand(t *testing.T, name string, args ...string) string {
	t.Helper()
	environment := []string{
		"HOME=" + t.TempDir(), "GIT_CONFIG_NOSYSTEM=1", "GIT_TERMINAL_PROMPT=0", "KUBECONFIG=/dev/null", "no_proxy=*",
		"NO_PROXY=*",
	}
	return strings.TrimSpace(runProgram(t, 0, "env", slices.Concat(environment, []string{name}, args)...))
}

// serveGit serves the repositories in gitDir. Like hosting services, it challenges a push for a password
// before git sends the data.
func (a *webApp) serveGit(w http.ResponseWriter, r *http.Request) {
	if _, password, _ := r.BasicAuth(); password != "secret" && strings.Contains(r.RequestURI, "git-receive-pack") {
		w.Header().Set("WWW-Authenticate", `Basic realm="git"`)
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	binary, err := exec.LookPath("git")
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	body, err := io.ReadAll(r.Body) // CGI needs a Content-Length
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	r.Body, r.ContentLength, r.TransferEncoding = io.NopCloser(bytes.NewReader(body)), int64(len(body)), nil
	(&cgi.Handler{
		Path: binary,
		Args: []string{"http-backend"},
		Root: "/git",
		Env:  []string{"GIT_PROJECT_ROOT=" + a.gitDir, "GIT_HTTP_EXPORT_ALL=1", "REMOTE_USER=somebody"},
	}).ServeHTTP(w, r)
}

// testGit pushes a commit that is large enough for a chunked request, and clones it.
func testGit(t *testing.T, baseAddress, gitDir string) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("git is not installed")
	}
	workDir := t.TempDir()
	repository := fmt.Sprintf("%x.git", time.Now().UnixNano())
	runCommand(t, "git", "init", "-q", "--bare", filepath.Join(gitDir, repository))
	url := "http://somebody:secret@" + baseAddress + "/git/" + repository
	runCommand(t, "git", "clone", "-q", url, workDir+"/one")
	content := make([]byte, 3<<20)
	_, _ = rand.Read(content)
	if err := os.WriteFile(workDir+"/one/file", content, 0o600); err != nil {
		t.Fatal(err)
	}
	runCommand(t, "git", "-C", workDir+"/one", "add", "file")
	runCommand(t, "git", "-C", workDir+"/one", "-c", "user.name=x", "-c", "user.email=x@example.com", "commit", "-q", "-m",
		"a large file")
	runCommand(t, "git", "-C", workDir+"/one", "push", "-q", "origin", "HEAD:main")
	runCommand(t, "git", "clone", "-q", "-b", "main", url, workDir+"/two")
	if got, err := os.ReadFile(workDir + "/two/file"); err != nil || !bytes.Equal(got, content) {
		t.Errorf("what was cloned is not what was pushed: %d bytes, %v", len(got), err)
	}
}

// testService implements part of gRPC's interoperability test service.
type testService struct {
	testgrpc.UnimplementedTestServiceServer
}

func (testService) UnaryCall(ctx context.Context, in *testgrpc.SimpleRequest) (*testgrpc.SimpleResponse, error) {
	if requestedStatus := in.GetResponseStatus(); requestedStatus != nil {
		return nil, status.Error(codes.Code(requestedStatus.GetCode()), requestedStatus.GetMessage())
	}
	md, _ := metadata.FromIncomingContext(ctx)
	_ = grpc.SetTrailer(ctx, metadata.Pairs("x-last", strings.Join(md.Get("x-first"), ",")))
	return &testgrpc.SimpleResponse{Payload: in.GetPayload()}, nil
}

func (testService) FullDuplexCall(stream testgrpc.TestService_FullDuplexCallServer) error {
	for {
		in, err := stream.Recv()
		if err != nil {
			return nil // the client has finished sending
		}
		if err := stream.Send(&testgrpc.StreamingOutputCallResponse{Payload: in.GetPayload()}); err != nil {
			return err
		}
	}
}

// testGRPC addresses the function by host name, because gRPC does not support a path prefix.
func testGRPC(t *testing.T, baseAddress, _ string) {
	address, _, _ := strings.Cut(baseAddress, "/")
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithAuthority("app.example.com"),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(t.Context(), "x-first", "1"), testkit.Deadline)
	defer cancel()
	client := testgrpc.NewTestServiceClient(conn)
	payload := &testgrpc.Payload{Body: bytes.Repeat([]byte("x"), 300_000)}
	var trailer metadata.MD
	resp, err := client.UnaryCall(ctx, &testgrpc.SimpleRequest{Payload: payload}, grpc.Trailer(&trailer))
	if err != nil || len(resp.GetPayload().GetBody()) != 300_000 || strings.Join(trailer.Get("x-last"), ",") != "1" {
		t.Errorf("a call: %d bytes, %v, %v", len(resp.GetPayload().GetBody()), trailer, err)
	}
	_, err = client.UnaryCall(ctx, &testgrpc.SimpleRequest{
		ResponseStatus: &testgrpc.EchoStatus{Code: int32(codes.FailedPrecondition), Message: "not yet, é"},
	})
	if s := status.Convert(err); s.Code() != codes.FailedPrecondition || s.Message() != "not yet, é" {
		t.Errorf("a call that fails: %v", err)
	}
	stream, err := client.FullDuplexCall(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 10 { // ping-pong, so buffering would deadlock
		if err := stream.Send(&testgrpc.StreamingOutputCallRequest{Payload: payload}); err != nil {
			t.Fatalf("message %d: %v", i, err)
		}
		if echoed, err := stream.Recv(); err != nil || len(echoed.GetPayload().GetBody()) != 300_000 {
			t.Fatalf("response %d has %d bytes, %v, want 300000", i, len(echoed.GetPayload().GetBody()), err)
		}
	}
	if err := stream.CloseSend(); err != nil {
		t.Error(err)
	}
	if _, err := stream.Recv(); err != io.EOF { //nolint:errorlint // a stream gives EOF itself
		t.Errorf("the end of the stream: %v", err)
	}
}

// serveDockerAPI implements the part of the Docker Engine API that `docker exec` uses, including the upgrade
// to tcp.
func serveDockerAPI(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Api-Version", "1.45")
	w.Header().Set("Content-Type", "application/json")
	switch path := r.URL.Path; {
	case strings.HasSuffix(path, "/_ping"):
		fmt.Fprint(w, "OK")
	case strings.HasSuffix(path, "/containers/box/json"):
		fmt.Fprint(w, `{"Id":"box","State":{"Running":true},"Config":{}}`)
	case strings.HasSuffix(path, "/containers/box/exec"):
		w.WriteHeader(http.StatusCreated)
		fmt.Fprint(w, `{"Id":"run"}`)
	case strings.HasSuffix(path, "/exec/run/json"):
		fmt.Fprint(w, `{"ID":"run","Running":false,"ExitCode":0}`)
	case strings.HasSuffix(path, "/exec/run/start"):
		protocol := r.Header.Get("Upgrade")
		_, _ = io.Copy(io.Discard, r.Body)
		conn, rw, err := http.NewResponseController(w).Hijack()
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		defer conn.Close()
		_, _ = fmt.Fprintf(conn, "HTTP/1.1 101 UPGRADED\r\nContent-Type: application/vnd.docker.multiplexed-stream\r\n"+
			"Connection: Upgrade\r\nUpgrade: %s\r\n\r\n", protocol)
		stdin, _ := io.ReadAll(rw) // until the client half-closes
		_, _ = conn.Write(append(binary.BigEndian.AppendUint32([]byte{1, 0, 0, 0}, uint32(len(stdin))), stdin...))
	default:
		http.NotFound(w, r)
	}
}

func testDockerExec(t *testing.T, baseAddress, _ string) {
	if _, err := exec.LookPath("docker"); err != nil {
		t.Skip("the docker client is not installed")
	}
	got := runCommand(t, "sh", "-c", `echo hello | docker -H "tcp://$1/docker" exec -i box cat`, "sh", baseAddress)
	if got != "hello" {
		t.Errorf(`echoed message = %q, want "hello"`, got)
	}
}

// serveKubernetesAPI implements the part of the Kubernetes API that `kubectl exec` uses.
func serveKubernetesAPI(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	switch path := r.URL.Path; {
	case strings.HasSuffix(path, "/api"):
		fmt.Fprint(w, `{"kind":"APIVersions","versions":["v1"]}`)
	case strings.HasSuffix(path, "/apis"):
		fmt.Fprint(w, `{"kind":"APIGroupList","apiVersion":"v1","groups":[]}`)
	case strings.HasSuffix(path, "/api/v1"):
		fmt.Fprint(w,
			`{"kind":"APIResourceList","groupVersion":"v1","resources":[{"name":"pods","singularName":"pod","namespaced":true,"kind":"Pod","verbs":["get"]}]}`)
	case strings.HasSuffix(path, "/pods/box"):
		fmt.Fprint(w,
			`{"kind":"Pod","apiVersion":"v1","metadata":{"name":"box","namespace":"default"},"spec":{"containers":[{"name":"main"}]},"status":{"phase":"Running"}}`)
	case strings.HasSuffix(path, "/exec"):
		websocket.Server{
			Handshake: func(c *websocket.Config, _ *http.Request) error {
				c.Protocol = []string{"v5.channel.k8s.io"}
				return nil
			},
			Handler: func(conn *websocket.Conn) { // the first byte of a message is its channel
				defer conn.Close() // kubectl fails without a close frame
				conn.PayloadType = websocket.BinaryFrame
				// kubectl drops output that arrives before it is reading, which it is once it has closed stdin.
				const stdinClosed = "\xff\x00"
				for message := ""; message != stdinClosed; {
					if websocket.Message.Receive(conn, &message) != nil {
						return
					}
				}
				_, _ = conn.Write([]byte("\x01hello"))
				_, _ = conn.Write([]byte("\x03" + `{"status":"Success"}`))
			},
		}.ServeHTTP(w, r)
	default:
		http.NotFound(w, r)
	}
}

func testKubectlExec(t *testing.T, baseAddress, _ string) {
	if _, err := exec.LookPath("kubectl"); err != nil {
		t.Skip("kubectl is not installed")
	}
	if got := runCommand(t, "kubectl", "--server", "http://"+baseAddress+"/kubernetes", "exec", "-i", "box", "--",
		"echo", "hello"); got != "hello" {
		t.Errorf(`output of kubectl exec = %q, want "hello"`, got)
	}
}
