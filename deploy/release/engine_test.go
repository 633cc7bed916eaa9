package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/registry"
)

// The released Compose file must start on a real Docker engine, with the released images pulled from a
// registry.
func TestReleasedComposeFileStarts(t *testing.T) {
	// SLIMFAAS_DIST is the directory of a built release, and COMPOSE the command that runs Docker Compose.
	distDir, compose := os.Getenv("SLIMFAAS_DIST"), strings.Fields(os.Getenv("COMPOSE"))
	if distDir == "" || len(compose) == 0 {
		t.Skip("`make e2e-release` makes a release and starts an engine first")
	}
	server := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	t.Cleanup(server.Close)
	imageRepo := strings.TrimPrefix(server.URL, "http://") + "/slimfaas"
	r := &release{outDir: distDir, version: os.Getenv("VERSION"), imageRepo: imageRepo}
	if err := r.pushImages(t.Context()); err != nil {
		t.Fatal(err)
	}
	socket := strings.TrimPrefix(os.Getenv("DOCKER_HOST"), "unix://")
	runCompose := func(args ...string) {
		t.Helper()
		args = append([]string{"-p", "slimfaas-release", "-f", filepath.Join(distDir, "docker-compose.yaml")}, args...)
		c := exec.CommandContext(context.WithoutCancel(t.Context()), compose[0], append(compose[1:], args...)...)
		c.Env = append(os.Environ(), "SLIMFAAS_REGISTRY="+imageRepo, "DOCKER_SOCKET_PATH="+socket)
		if output, err := c.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, output)
		}
	}
	t.Cleanup(func() { runCompose("down", "-v") })
	startedAt := time.Now()
	runCompose("up", "-d")
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		// The Compose file publishes SlimFaas on port 30021, and includes the demo function fibonacci1.
		err := checkHello(t.Context(), "http://127.0.0.1:30021/function/fibonacci1/hello/world")
		if err == nil {
			// A line that starts with "figure" reports a measurement.
			t.Logf("figure from up to the first answer: %s", time.Since(startedAt).Round(time.Millisecond))
			return
		}
		<-tick.C
		if time.Since(startedAt) > 2*time.Minute {
			t.Fatal(err)
		}
	}
}

// checkHello returns an error unless a GET of url gets status 200 and a body that starts with "Hello".
func checkHello(ctx context.Context, url string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && (resp.StatusCode != http.StatusOK || !strings.HasPrefix(string(body), "Hello")) {
		return fmt.Errorf("%s: %s", resp.Status, body)
	}
	return err
}
