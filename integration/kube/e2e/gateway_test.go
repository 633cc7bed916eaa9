package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// gatewayAPIModule contains the Gateway API CRDs, which clusters do not have by default.
const gatewayAPIModule = "sigs.k8s.io/gateway-api@v1.5.1"

// TestGatewayExample checks that deploy/proxies/gateway.yaml routes to functions through Traefik. Traefik
// runs on the node with the flags in that file's comment.
func TestGatewayExample(t *testing.T) {
	skipIfShort(t)
	requireCluster(t)
	traefikPath, err := exec.LookPath("traefik")
	if err != nil {
		t.Skip("Traefik is not installed (conda-forge has it)")
	}
	out, err := exec.CommandContext(t.Context(), "go", "mod", "download", "-json", gatewayAPIModule).Output()
	var module struct{ Dir string }
	if err != nil || json.Unmarshal(out, &module) != nil {
		t.Skipf("%s cannot be had: %v %s", gatewayAPIModule, err, out)
	}
	crdDir := filepath.Join(module.Dir, "config/crd/standard")
	t.Cleanup(func() { kubectl(t, "delete", "--ignore-not-found", "-f", crdDir) }) // and all objects of these kinds
	kubectl(t, "apply", "--server-side", "-f", crdDir)
	ensureInstalled(t)
	t.Cleanup(func() {
		kubectl(t, "set", "env", "deployment/slimfaas-edge", "-n", namespace, "EDGE_TRUSTED_PROXIES-")
		waitForRollout(t, "deployment/slimfaas-edge")
	})
	const nodeIP = "10.244.0.1" // the node's address as pods see it
	kubectl(t, "set", "env", "deployment/slimfaas-edge", "-n", namespace, "EDGE_TRUSTED_PROXIES="+nodeIP+"/32")
	waitForRollout(t, "deployment/slimfaas-edge")
	applyManifest(t, functionManifest("Deployment", "behind", "ReplicasMin", "1")+
		functionManifest("Deployment", "hidden", "DefaultVisibility", "Private", "ReplicasMin", "1"))

	raw, err := os.ReadFile("../../../deploy/proxies/gateway.yaml")
	if err != nil {
		t.Fatal(err)
	}
	port := freePort(t)
	example := strings.Replace(string(raw), "port: 8000", "port: "+port, 1)
	applyManifest(t, `apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: traefik}
spec: {controllerName: traefik.io/gateway-controller}
---
`+example)
	arguments := []string{
		"--entrypoints.web.address=:" + port, "--global.checknewversion=false", "--global.sendanonymoususage=false",
	}
	for _, match := range regexp.MustCompile(`(?m)^#   (--\S+)$`).FindAllStringSubmatch(example, -1) {
		arguments = append(arguments, match[1])
	}
	traefik := exec.Command(traefikPath, arguments...)
	traefik.Env = append(os.Environ(), "KUBECONFIG="+os.Getenv("KUBECONFIG_E2E"))
	var output strings.Builder
	traefik.Stdout = &output
	traefik.Stderr = &output
	if err := traefik.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = traefik.Process.Kill()
		_ = traefik.Wait()
		if t.Failed() {
			t.Logf("Traefik output: %s", &output)
		}
	})

	getViaGateway := func(path string, forgedHeaders ...string) (int, string, error) {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://127.0.0.1:"+port, nil)
		if err != nil {
			return 0, "", err
		}
		r.Host = "app.example.com"
		r.URL.Opaque = path
		for _, name := range forgedHeaders {
			r.Header.Set(name, "forged")
		}
		resp, err := client.Do(r)
		if err != nil {
			return 0, "", err
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		return resp.StatusCode, string(body), err
	}
	eventually(t, 60*time.Second, "the private function is known", func() error {
		return getExpecting200("/status-function/hidden")
	})
	var echoedRequest string // the function prints the request that it sees
	eventually(t, 60*time.Second, "the route leads to the function", func() error {
		status, body, err := getViaGateway("/function/behind/echo//a%2Fb", "Forwarded", "X-Real-Ip", "X-Forwarded-For",
			"X-Forwarded-Host", "X-Forwarded-Port", "X-Forwarded-Prefix", "X-Forwarded-Proto", "X-Forwarded-Server",
			"X-Forwarded-Ssl", "X-Forwarded-Scheme", "X-Forwarded-Protocol", "X-Forwarded-User")
		if err == nil && status != http.StatusOK { // Traefik or an edge has not caught up yet
			err = fmt.Errorf("%d %s", status, body)
		}
		echoedRequest = body
		return err
	})
	if strings.Contains(echoedRequest, "forged") || !strings.Contains(echoedRequest, "127.0.0.1, "+nodeIP) ||
		!strings.Contains(echoedRequest, `"/echo//a%2Fb"`) {
		t.Errorf("the function sees %s", echoedRequest)
	}
	if status, body, err := getViaGateway("/function/hidden/"); err != nil || status != http.StatusNotFound {
		t.Errorf("an external caller reached a private function: %d %s, %v", status, body, err)
	}
	if isFullRun() {
		applyManifest(t, strings.Replace(functionManifest("Deployment", "lasting", "ReplicasMin", "1", "MaxBodySize", "1Gi"),
			"demo-function:dev", "recorder:dev\n          env: [{name: RECORD, value: /dev/stdout}]", 1))
		eventually(t, time.Minute, "the recorder responds", func() error { return getExpecting200("/function/lasting/") })
		longCallChecker{
			url: "http://127.0.0.1:" + port + "/function/lasting",
			readRecording: func() (string, error) {
				return tryKubectl(t.Context(), "", "logs", "-n", namespace, "deployment/lasting")
			},
		}.checkLongCalls(t)
	}
}

// freePort returns a port below the ephemeral range, where an outgoing connection could take it before Traefik listens.
func freePort(t *testing.T) string {
	t.Helper()
	for number := 9500; number < 9600; number++ {
		port := strconv.Itoa(number)
		if l, err := net.Listen("tcp", ":"+port); err == nil {
			_ = l.Close()
			return port
		}
	}
	t.Fatal("no port from 9500 to 9599 is free")
	return ""
}
