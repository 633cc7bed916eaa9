//go:build compose

package allinone

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// requestLoggerEnv makes the test binary, mounted into a container, a server that prints the path of each request.
const requestLoggerEnv = "SLIMFAAS_E2E_LOG_REQUESTS"

func TestMain(m *testing.M) {
	if os.Getenv(requestLoggerEnv) == "" {
		os.Exit(m.Run())
	}
	server := &http.Server{
		Addr:      ":8080",
		Protocols: cleartextHTTP2(),
		Handler:   http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { fmt.Println(r.URL.Path) }),
	}
	server.Protocols.SetHTTP1(true)
	fmt.Println(server.ListenAndServe())
	os.Exit(1)
}

func cleartextHTTP2() *http.Protocols {
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	return protocols
}

// waysToShop has a request for each way in which the edge connects to a replica, except for async calls.
var waysToShop = map[string]struct {
	url       string
	header    http.Header
	protocols *http.Protocols
}{
	"http1":   {url: publicURL + "/function/shop"},
	"http2":   {url: publicURL + "/function/shop", protocols: cleartextHTTP2()},
	"upgrade": {url: publicURL + "/function/shop", header: http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}},
	"event":   {url: publicURL + "/publish-event/news"},
	"tcp":     {url: "http://127.0.0.1:30042"},
	"grpc":    {url: "http://127.0.0.1:30041", header: http.Header{"Content-Type": {"application/grpc"}}, protocols: cleartextHTTP2()},
}

// callShopInEveryWay sends requests for /PHASE/WAY during the given time. The servers' logs show who got them.
func callShopInEveryWay(t *testing.T, phase string, duration time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), duration)
	defer cancel()
	var callers sync.WaitGroup
	for name, way := range waysToShop {
		callers.Go(func() {
			client := &http.Client{Transport: &http.Transport{Protocols: way.protocols}}
			method := http.MethodPost
			if name == "upgrade" {
				method = http.MethodGet
			}
			for tick := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-tick {
				request, _ := http.NewRequestWithContext(ctx, method, way.url+"/"+phase+"/"+name, nil)
				request.Header = way.header
				if response, err := client.Do(request); err == nil {
					io.Copy(io.Discard, response.Body)
					response.Body.Close()
				}
				client.CloseIdleConnections()
			}
		})
	}
	callers.Wait()
}

func awaitShopServedInEveryWay(t *testing.T, container, phase string) {
	t.Helper()
	eventually(t, "shop is served", func() error {
		callShopInEveryWay(t, phase, time.Second)
		log := docker(t, "logs", container)
		for name := range waysToShop {
			if path := "/" + phase + "/" + name; !strings.Contains(log, path) {
				return fmt.Errorf("it has no request for %s", path)
			}
		}
		return nil
	})
}

// freezeScaler suspends the scaler in an all-in-one container.
func freezeScaler(t *testing.T, container string) (resume func()) {
	t.Helper()
	firstPID := docker(t, "inspect", "-f", "{{.State.Pid}}", container)
	processes := runCommand(t, "", "pgrep", "--list-full", "--ns", firstPID, "--nslist", "pid")
	for line := range strings.Lines(processes) {
		if strings.Contains(line, "scaler") && !strings.Contains(line, "docker-driver") {
			pid, err := strconv.Atoi(strings.Fields(line)[0])
			if err == nil {
				err = syscall.Kill(pid, syscall.SIGSTOP)
			}
			if err != nil {
				t.Fatal(err)
			}
			return func() { syscall.Kill(pid, syscall.SIGCONT) }
		}
	}
	t.Fatalf("processes of %s = %q, want a scaler among them", container, processes)
	return nil
}

func TestStaleAddressReachesNoOtherContainer(t *testing.T) {
	testkit.SkipIfShort(t)
	skipUnlessOwnEngine(t)
	const slimfaas, network, secondNetwork, address = "stale-slimfaas", "stale.z", "stale-a", "172.29.7.50"
	testBinary, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	startAtAddress := func(name string, args ...string) {
		startContainer(t, name, append(args, "--network", network, "--ip", address, "-e", requestLoggerEnv+"=yes",
			"-v", testBinary+":/serve:ro", "--entrypoint", "/serve", "--no-healthcheck", demoImage)...)
	}
	docker(t, "network", "create", "--subnet", "172.29.7.0/24", network)
	docker(t, "network", "create", secondNetwork)
	t.Cleanup(func() { docker(t, "network", "rm", network, secondNetwork) })
	startContainer(t, slimfaas, "--network", network, "-v", engineSocket()+":/var/run/docker.sock", "-p", "30021:5000",
		"-p", "30041-30042:30041-30042", "-e", "EDGE_LISTEN_PORTS=30041-30042", allInOneImage)
	docker(t, "network", "connect", secondNetwork, slimfaas)
	startAtAddress("shop", "-l", "SlimFaas/Function=true", "-l", "SlimFaas/SubscribeEvents=Public:news",
		"-l", "SlimFaas/Listen=30041:8080, 30042:8080/tcp", "-l", "SlimFaas/TcpAllowFrom=all")
	awaitShopServedInEveryWay(t, "shop", "current")

	resumeScaler := freezeScaler(t, slimfaas)
	// Docker now resolves the container to another address, and its address to another name.
	docker(t, "network", "connect", secondNetwork, "shop")
	docker(t, "rename", "shop", "renamed")
	callShopInEveryWay(t, "silent", 4*time.Second) // the edge notices the silence after 3 s
	awaitShopServedInEveryWay(t, "renamed", "stale")
	docker(t, "rename", "renamed", "shop")

	docker(t, "stop", "shop")
	_, _, header := sendRequest(t, http.MethodPost, "/async-function/shop/async")
	callShopInEveryWay(t, "vacant", time.Second) // the last answer expires
	var traffic sync.WaitGroup
	traffic.Go(func() { callShopInEveryWay(t, "takeover", 2*time.Second) })
	startAtAddress("other.app")
	traffic.Wait()
	callShopInEveryWay(t, "taken", time.Second)
	resumeScaler()
	callShopInEveryWay(t, "resumed", time.Second)
	eventually(t, "the other container serves", func() error {
		return exec.CommandContext(t.Context(), "curl", "-sSf", "http://"+address+":8080/direct").Run()
	})
	docker(t, "stop", "other.app")
	if got := docker(t, "logs", "other.app"); got != "/direct" {
		t.Errorf("requests to the other container = %q, want only /direct", got)
	}
	docker(t, "start", "shop")
	expectCallSucceeded(t, header.Get("SlimFaas-Element-Id"))
}
