package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/slimfaas/slimfaas/scaler/agent/agentapi"
	"github.com/slimfaas/slimfaas/shared/keygen"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/secretfile"
)

// stubbedPrograms are the names under which the test binary calls runStub.
var stubbedPrograms = []string{"edge", "queue", "scaler"}

// runStub stands in for edge, queue and scaler. It listens on the configured addresses, reports that it is ready, and
// starts a child process that outlives it, which the supervisor must clean up. The real programs are tested in the
// integration module.
func runStub() {
	sigterm := make(chan os.Signal, 1)
	signal.Notify(sigterm, syscall.SIGTERM) // must happen before the stub reports readiness
	program := strings.ToUpper(filepath.Base(os.Args[0]))
	if startupError := os.Getenv(program + "_REFUSES"); startupError != "" {
		fmt.Printf("level=ERROR msg=%q err=%q\n", "stopped by an error", startupError)
		os.Exit(1)
	}
	for _, line := range os.Environ() {
		fmt.Println("env", line)
	}
	if dir := os.Getenv("QUEUE_DATA_DIR"); dir != "" {
		if err := os.WriteFile(filepath.Join(dir, "data"), nil, 0o600); err != nil {
			panic(err)
		}
	}
	if err := exec.Command("setsid", "sleep", "3600").Start(); err != nil {
		panic(err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "OK") })
	mux.HandleFunc("/status-functions", listFunctions)
	for _, listenerName := range []string{"ADMIN", "PUBLIC", "INTERNAL"} {
		if address := os.Getenv(program + "_" + listenerName + "_ADDRESS"); address != "" {
			server := &http.Server{Addr: address, Handler: mux, ReadHeaderTimeout: testkit.Deadline}
			go func() { panic(server.ListenAndServe()) }()
		}
	}
	<-sigterm
	// Record the order in which the stubs were stopped, in a file of the state directory.
	if f, err := os.OpenFile("order", os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600); err == nil {
		fmt.Fprintln(f, program)
		f.Close()
	}
}

// listFunctions responds with the supervisor's workloads. The working directory is the state directory.
func listFunctions(w http.ResponseWriter, r *http.Request) {
	token, err := secretfile.Read("secrets", keygen.AgentTokenFile)
	if err != nil {
		panic(err)
	}
	client := agentapi.NewClient(".", token)
	status, _ := client.Status(r.Context()) // on error the list is empty, and the supervisor retries
	_ = json.NewEncoder(w).Encode(status.Workloads)
}
