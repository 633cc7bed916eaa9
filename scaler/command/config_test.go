package command

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/scaler/internal/app"
	"github.com/slimfaas/slimfaas/scaler/internal/workload"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/program/settings"
)

func testEnviron(t *testing.T, extra ...string) []string {
	t.Helper()
	dir := t.TempDir()
	for name, value := range map[string]string{"token-scaler": "s\n", "token-queue": "q", "token-local": "l"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(value), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return append([]string{
		"SCALER_NAME=scaler-7", "SCALER_API_ADDRESS=127.0.0.1:0", "SCALER_QUEUE_API=http://q:1,http://q:2",
		"SCALER_BUS_URLS=nats://q:3",
		"SCALER_PROCESS_SOCKET=/run/local.sock", "SCALER_SECRETS_DIR=" + dir,
	}, extra...)
}

func loadConfig(environ []string) (app.Options, config, []string, error) {
	var cfg config
	warnings, err := settings.Load(envPrefix, &cfg, environ)
	if err != nil {
		return app.Options{}, cfg, warnings, err
	}
	options, err := cfg.appOptions()
	return options, cfg, warnings, err
}

func TestHostRulesAcceptCommonSpellings(t *testing.T) {
	t.Parallel()
	want, err := workload.ParseHostRules([]string{"team-a=*.a.example.com", "team-b=shop.example.com"})
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{
		"team-a=*.a.example.com; team-b=shop.example.com", "team-a=*.a.example.com,team-b=https://shop.example.com",
	} {
		if options, _, _, err := loadConfig(testEnviron(t, "SCALER_HOSTS="+text)); err != nil ||
			!reflect.DeepEqual(options.HostRules, want) {
			t.Errorf("host rules for SCALER_HOSTS=%q = %v, %v, want %v", text, options.HostRules, err, want)
		}
	}
}

func TestLoad(t *testing.T) {
	t.Parallel()
	options, cfg, warnings, err := loadConfig(testEnviron(t))
	if err != nil || len(warnings) != 0 {
		t.Fatalf("loadConfig() warnings = %q, error = %v, want neither", warnings, err)
	}
	if options.Name != "scaler-7" {
		t.Errorf("Name = %q, want scaler-7", options.Name)
	}
	if len(options.QueueAPI) != 2 {
		t.Errorf("QueueAPI = %q, want 2 addresses", options.QueueAPI)
	}
	if options.Token != "s" {
		t.Errorf("Token = %q, want %q", options.Token, "s")
	}
	if options.QueueToken != "q" {
		t.Errorf("QueueToken = %q, want %q", options.QueueToken, "q")
	}
	if cfg.agentToken != "l" {
		t.Errorf("agentToken = %q, want %q", cfg.agentToken, "l")
	}
}

func TestInvalidSettingIsNamedInError(t *testing.T) {
	t.Parallel()
	for setting, want := range map[string]string{
		"SCALER_ORCHESTRATOR=mesos":        "expected process, docker or kubernetes",
		"SCALER_ORCHESTRATOR=nomad":        "expected process",
		"SCALER_PROCESS_SOCKET=":           "SCALER_PROCESS_SOCKET",
		"SCALER_QUEUE_API=":                "SCALER_QUEUE_API",
		"SCALER_BUS_URLS=":                 "SCALER_BUS_URLS",
		"SCALER_DRAIN_TIMEOUT=soon":        "SCALER_DRAIN_TIMEOUT",
		"SCALER_SECRETS_DIR=/nonexistent/": "token-scaler",
	} {
		if _, _, _, err := loadConfig(testEnviron(t, setting)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", setting, err, want)
		}
	}
}

func TestFlagsWithOneDash(t *testing.T) {
	t.Parallel()
	var stdout, stderr bytes.Buffer
	terminal := program.Terminal{Out: &stdout, Err: &stderr}
	if status := scalerProgram.Do(t.Context(), []string{"certs", "-help"}, terminal); status != program.ExitOK ||
		!strings.Contains(stdout.String(), "scaler certs renew") {
		t.Errorf("scaler certs -help: %d %s%s", status, stdout.String(), stderr.String())
	}
	cluster := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "nothing is allowed here", http.StatusForbidden)
	}))
	defer cluster.Close()
	kubeconfig := filepath.Join(t.TempDir(), "kubeconfig")
	text := `{"apiVersion":"v1","kind":"Config","clusters":[{"name":"c","cluster":{"server":"` + cluster.URL + `"}}],` +
		`"contexts":[{"name":"c","context":{"cluster":"c"}}],"current-context":"c"}`
	if err := os.WriteFile(kubeconfig, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	terminal.Environ = []string{"SCALER_KUBECONFIG=" + kubeconfig, "SCALER_OWN_NAMESPACE=here"}
	if status := scalerProgram.Do(t.Context(), []string{"certs", "renew", "-force"},
		terminal); status != program.ExitError {
		t.Errorf("scaler certs renew -force did not ask the cluster: %d %s", status, stderr.String())
	}
}
