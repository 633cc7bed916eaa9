package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/docpage"
	"github.com/slimfaas/slimfaas/integration/internal/nginx"
	"github.com/slimfaas/slimfaas/integration/internal/proxies"
)

// proxyExample describes how to run one example from deploy/proxies or the manual in front of an edge.
type proxyExample struct {
	program     string // name of the proxy's executable
	installHint string // installation hint, shown when the test is skipped
	// start runs the proxy on port, on all interfaces, in front of the edge at edgeAddr. Its files go into
	// dir.
	start func(t *testing.T, binary, dir, edgeAddr, port string)
}

var proxyExamples = map[string]proxyExample{
	"nginx": {"nginx", "apt-get install nginx-light", func(t *testing.T, binary, dir, edgeAddr, port string) {
		nginx.Start(t, binary, dir,
			readExample(t, "nginx.conf", "listen 80;", "listen "+port+";", "127.0.0.1:5000", edgeAddr))
	}},
	"Caddy": {"caddy", "apt-get install caddy", func(t *testing.T, binary, dir, edgeAddr, port string) {
		startCaddy(t, binary, dir,
			readExample(t, "Caddyfile", "app.example.com {", "http://app.example.com:"+port+" {", "127.0.0.1:5000", edgeAddr))
	}},
	"HAProxy": {"haproxy", "apt-get install haproxy", func(t *testing.T, binary, dir, edgeAddr, port string) {
		example := docpage.Blocks(t, "../../docs/operations/scale-the-edges.md", "## Behind HAProxy", "text")[0]
		startHAProxy(t, binary, dir, replaceAll(t, example, "bind :80", "bind :"+port,
			"192.0.2.10:5000", edgeAddr, "192.0.2.11:5000", edgeAddr,
			"inter 1s", "inter 1h")) // this is also the timeout of a check, which a busy machine could miss
	}},
	"Traefik": {"traefik", "conda-forge has it", func(t *testing.T, binary, dir, edgeAddr, port string) {
		routes := writeFile(t, dir, "slimfaas.yaml", readExample(t, "traefik.yaml", "127.0.0.1:5000", edgeAddr))
		file := writeFile(t, dir, "traefik.yaml", "global: {checkNewVersion: false, sendAnonymousUsage: false}\n"+
			readExample(t, "traefik-static.yaml", `":80"`, `":`+port+`"`, "/etc/traefik/slimfaas.yaml", routes))
		proxies.Start(t, binary, "--configFile="+file)
	}},
	"ingress-nginx": {"nginx", "apt-get install nginx-light", func(t *testing.T, binary, dir, edgeAddr, port string) {
		nginx.Start(t, binary, dir, renderIngressNginx(t, readExample(t, "ingress-nginx.yaml"), edgeAddr, port))
	}},
}

// readExample returns the text of an example after applying replacements, which alternate between old and new
// strings. Each old string must occur.
func readExample(t *testing.T, name string, replacements ...string) string {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join("../../deploy/proxies", name))
	if err != nil {
		t.Fatal(err)
	}
	return replaceAll(t, string(raw), replacements...)
}

// replaceAll applies replacements to an example as readExample does.
func replaceAll(t *testing.T, example string, replacements ...string) string {
	t.Helper()
	for i := 0; i < len(replacements); i += 2 {
		if !strings.Contains(example, replacements[i]) {
			t.Fatalf("this example has no %s:\n%s", replacements[i], example)
		}
	}
	return strings.NewReplacer(replacements...).Replace(example)
}

func startCaddy(t *testing.T, binary, dir, sites string) {
	t.Helper()
	const options = "{\n\tadmin off\n\tauto_https off\n}\n" // no certificates and no fixed admin port
	proxies.Start(t, binary, "run", "--adapter", "caddyfile", "--config", writeFile(t, dir, "Caddyfile", options+sites))
}

func startHAProxy(t *testing.T, binary, dir, sections string) {
	t.Helper()
	proxies.Start(t, binary, "-db", "-f", writeFile(t, dir, "haproxy.cfg", "global\n  maxconn 200\n"+sections))
}

func writeFile(t *testing.T, dir, name, text string) (path string) {
	t.Helper()
	path = filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// directiveByAnnotation maps the example's annotations to the directives that ingress-nginx generates. The
// source is rootfs/etc/nginx/template/nginx.tmpl in kubernetes/ingress-nginx at its final commit, dbb11b92d.
var directiveByAnnotation = map[string]string{
	"proxy-body-size":         "client_max_body_size %s;",
	"proxy-buffering":         "proxy_buffering %s;",
	"proxy-request-buffering": "proxy_request_buffering %s;",
	"proxy-read-timeout":      "proxy_read_timeout %ss;",
	"proxy-send-timeout":      "proxy_send_timeout %ss;",
	"proxy-next-upstream":     "proxy_next_upstream %s;",
}

// ingressServerTemplate is the part of ingress-nginx's nginx.tmpl that affects proxied requests, with default
// settings.
const ingressServerTemplate = `
map $http_upgrade $connection_upgrade { default upgrade; "" ""; }
upstream upstream_balancer { server %[2]s; keepalive 320; }
client_header_timeout 60s;
client_body_timeout 60s;
server {
  listen %[1]s;
  server_name app.example.com;
  location / {
    proxy_set_header Host $http_host;
    proxy_set_header Upgrade $http_upgrade;
    proxy_set_header Connection $connection_upgrade;
    proxy_set_header X-Request-ID $request_id;
    proxy_set_header X-Real-IP $remote_addr;
    proxy_set_header X-Forwarded-For $remote_addr;
    proxy_set_header X-Forwarded-Host $http_host;
    proxy_set_header X-Forwarded-Port $server_port;
    proxy_set_header X-Forwarded-Proto $scheme;
    proxy_set_header X-Forwarded-Scheme $scheme;
    proxy_set_header X-Scheme $scheme;
    proxy_set_header X-Original-Forwarded-For $http_x_forwarded_for;
    proxy_set_header X-Original-Forwarded-Host $http_x_forwarded_host;
    proxy_set_header Proxy "";
    proxy_http_version 1.1;
%[3]s    proxy_pass http://upstream_balancer;
  }
}
`

var (
	ingressAnnotationPattern = regexp.MustCompile(`(?m)^    nginx\.ingress\.kubernetes\.io/(\S+): "(.*)"$`)
	ingressHeaderPattern     = regexp.MustCompile(`(?m)^  ([A-Z]\S+): "(.*)"$`) // in the ConfigMap of proxy-set-headers
)

// renderIngressNginx returns the nginx configuration that ingress-nginx would generate from manifest.
func renderIngressNginx(t *testing.T, manifest, edgeAddr, port string) string {
	t.Helper()
	var lines strings.Builder
	for _, match := range ingressAnnotationPattern.FindAllStringSubmatch(manifest, -1) {
		directive, known := directiveByAnnotation[match[1]]
		if !known {
			t.Fatalf("no nginx directive is known for %s", match[0])
		}
		fmt.Fprintf(&lines, "    "+directive+"\n", match[2])
	}
	for _, match := range ingressHeaderPattern.FindAllStringSubmatch(manifest, -1) {
		fmt.Fprintf(&lines, "    proxy_set_header %s %q;\n", match[1], match[2])
	}
	return fmt.Sprintf(ingressServerTemplate, port, edgeAddr, &lines)
}
