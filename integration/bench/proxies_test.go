//go:build bench

package bench

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/integration/internal/proxies"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// startProxyFunc starts a proxy for backend, which terminates TLS unless cert is nil. It returns nil if the proxy
// is not installed. All proxies keep their connections to the backend alive, set the same X-Forwarded-* headers,
// write no access log, and use TLS 1.3 with AES-128-GCM.
type startProxyFunc func(t *testing.T, backend string, cert *certificate) *proxyTarget

func withoutTLS(start startProxyFunc) func(*testing.T, string) *proxyTarget {
	return func(t *testing.T, backend string) *proxyTarget { return start(t, backend, nil) }
}

func startReverseProxy(t *testing.T, backend string) *proxyTarget {
	t.Helper()
	addr := "127.0.0.1:" + freePorts(t, 1)[0]
	pid, wait := startProgram(t, "proxy", addr, "http://"+backend)
	wait()
	return &proxyTarget{addr: addr, pathPrefix: "/", pids: []int{pid}}
}

const nginxConf = `daemon off;
user root;
worker_processes %[2]d;
error_log stderr crit;
pid %[1]s/nginx.pid;
events { worker_connections 4096; }
http {
  access_log off;
  client_body_temp_path %[1]s/body;
  proxy_temp_path %[1]s/proxy;
  fastcgi_temp_path %[1]s/fastcgi;
  uwsgi_temp_path %[1]s/uwsgi;
  scgi_temp_path %[1]s/scgi;
  client_max_body_size 0;
  keepalive_requests 100000000;
%[3]s}
`

// runNginx runs nginx with the given directives in its http block, and returns the PID of its master process.
func runNginx(t *testing.T, workers int, directives string) int {
	t.Helper()
	dir := t.TempDir()
	conf := writeTempFile(t, "nginx.conf", fmt.Sprintf(nginxConf, dir, workers, directives))
	return proxies.Start(t, proxies.Find("nginx"), "-c", conf, "-p", dir)
}

const nginxProxyConf = `  upstream backend { server %[1]s; keepalive 256; keepalive_requests 100000000; }
  upstream grpc_backend { server %[1]s; keepalive 256; keepalive_requests 100000000; }
  server {
    listen %[2]s backlog=4096 %[3]s;
    location = /socket {
      proxy_pass http://backend;
      proxy_http_version 1.1;
      proxy_set_header Connection upgrade;
      proxy_set_header Upgrade $http_upgrade;
    }
    location = /bench.Echo/Call {
      grpc_pass grpc://grpc_backend;
      grpc_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
      grpc_set_header X-Forwarded-Proto $scheme;
      grpc_set_header X-Forwarded-Host $host;
    }
    location / {
      proxy_pass http://backend;
      proxy_http_version 1.1;
      proxy_buffers 16 16k;
      proxy_set_header Connection "";
      proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
      proxy_set_header X-Forwarded-Proto $scheme;
      proxy_set_header X-Forwarded-Host $host;
      location /post { proxy_pass http://backend; client_body_buffer_size 128k; } # keeps the bodies off the disk
    }
  }
`

const nginxTLSConf = `ssl http2;
    ssl_certificate %s;
    ssl_certificate_key %s;
    ssl_protocols TLSv1.3;
    ssl_conf_command Ciphersuites TLS_AES_128_GCM_SHA256`

// startNginx is a startProxyFunc.
func startNginx(t *testing.T, backend string, cert *certificate) *proxyTarget {
	t.Helper()
	if proxies.Find("nginx") == "" {
		return nil
	}
	const workers = 2
	target, tlsConf := newProxyTarget(t, cert), ""
	if cert != nil {
		tlsConf = fmt.Sprintf(nginxTLSConf, cert.certFile, cert.keyFile)
	}
	pid := runNginx(t, workers, fmt.Sprintf(nginxProxyConf, backend, target.addr, tlsConf))
	target.waitUntilServing(t)
	testkit.Eventually(t, 10*time.Second, "nginx has started its workers", func() bool {
		target.pids = append(childPIDs(t, pid), pid)
		return len(target.pids) == workers+1
	})
	return target
}

const haproxyConf = `global
  maxconn 4096
  ssl-default-bind-ciphersuites TLS_AES_128_GCM_SHA256
defaults
  mode http
  timeout connect 5s
  timeout client 1m
  timeout server 1m
  option forwardfor
  http-reuse always
listen bench
  bind %s %s
  http-request set-header X-Forwarded-Proto %s
  http-request set-header X-Forwarded-Host %%[req.hdr(host)]
  use_backend streams if { path /events }
  use_backend grpc if { path /bench.Echo/Call }
  server backend %[4]s
backend grpc
  server backend %[4]s proto h2
backend streams
  option http-no-delay # otherwise each event waits 200 ms for more data
  server backend %[4]s
`

// startHAProxy is a startProxyFunc.
func startHAProxy(t *testing.T, backend string, cert *certificate) *proxyTarget {
	t.Helper()
	binary := proxies.Find("haproxy")
	if binary == "" {
		return nil
	}
	target, tlsConf := newProxyTarget(t, cert), ""
	if cert != nil {
		tlsConf = "ssl alpn h2,http/1.1 crt " + cert.certFile // HAProxy finds the key by adding ".key"
	}
	conf := writeTempFile(t, "haproxy.cfg", fmt.Sprintf(haproxyConf, target.addr, tlsConf, target.scheme(), backend))
	target.pids = []int{proxies.Start(t, binary, "-db", "-f", conf)}
	target.waitUntilServing(t)
	return target
}

const caddyConf = `{
  admin off
  auto_https off
  servers {
    protocols h1 h2
  }
}
%s://%s {
  bind 127.0.0.1
  %s
  reverse_proxy /bench.Echo/Call h2c://%[4]s
  reverse_proxy %[4]s {
    transport http {
      keepalive_idle_conns_per_host 256
    }
  }
}
`

// startCaddy is a startProxyFunc.
func startCaddy(t *testing.T, backend string, cert *certificate) *proxyTarget {
	t.Helper()
	binary := proxies.Find("caddy")
	if binary == "" {
		return nil
	}
	target, tlsConf := newProxyTarget(t, cert), ""
	if cert != nil {
		tlsConf = "tls " + cert.certFile + " " + cert.keyFile
	}
	conf := writeTempFile(t, "Caddyfile", fmt.Sprintf(caddyConf, target.scheme(), target.addr, tlsConf, backend))
	target.pids = []int{proxies.Start(t, binary, "run", "--adapter", "caddyfile", "--config", conf)}
	target.waitUntilServing(t)
	return target
}

// newProxyTarget returns a target with a free address, for a server that has yet to be started.
func newProxyTarget(t *testing.T, cert *certificate) *proxyTarget {
	t.Helper()
	return &proxyTarget{addr: "127.0.0.1:" + freePorts(t, 1)[0], pathPrefix: "/", cert: cert}
}

func (p *proxyTarget) scheme() string {
	if p.cert != nil {
		return "https"
	}
	return "http"
}

// url returns the URL under which the target serves a path of the backend. path has no leading slash.
func (p *proxyTarget) url(path string) string {
	return p.scheme() + "://" + p.addr + p.pathPrefix + path
}

// get requests path over HTTP/1.1 and returns the size of the body. It fails unless the status is 200.
func (p *proxyTarget) get(t *testing.T, path string) (bodySize int64, chunked bool, err error) {
	t.Helper()
	transport := &http.Transport{DisableKeepAlives: true}
	if p.cert != nil {
		transport.TLSClientConfig = &tls.Config{RootCAs: p.cert.roots}
	}
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, p.url(path), http.NoBody)
	harness.Must(t, err)
	resp, err := transport.RoundTrip(request)
	if err != nil {
		return 0, false, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return 0, false, fmt.Errorf("GET %s: %s", request.URL, resp.Status)
	}
	bodySize, err = io.Copy(io.Discard, resp.Body)
	return bodySize, len(resp.TransferEncoding) > 0, err
}

// waitUntilServing waits until a request reaches the backend through the target.
func (p *proxyTarget) waitUntilServing(t *testing.T) {
	t.Helper()
	harness.Must(t, testkit.Poll(t.Context(), 30*time.Second, 10*time.Millisecond, func() error {
		_, _, err := p.get(t, "small")
		return err
	}))
}

// certificate is a self-signed ECDSA certificate for 127.0.0.1.
type certificate struct {
	certFile, keyFile string
	roots             *x509.CertPool
}

func newCertificate(t *testing.T) *certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	harness.Must(t, err)
	template := &x509.Certificate{
		NotBefore:   time.Now().Add(-time.Hour),
		NotAfter:    time.Now().AddDate(1, 0, 0),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	template.Subject.CommonName = "127.0.0.1"
	certDER, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	harness.Must(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	harness.Must(t, err)
	certPEM := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER})
	cert := &certificate{certFile: writeTempFile(t, "tls.crt", string(certPEM)), roots: x509.NewCertPool()}
	cert.keyFile = cert.certFile + ".key"
	harness.Must(t, os.WriteFile(cert.keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}), 0o600))
	cert.roots.AppendCertsFromPEM(certPEM)
	return cert
}

// writeTempFile writes a file into a new temporary directory and returns its path.
func writeTempFile(t *testing.T, name, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	harness.Must(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// childPIDs returns the direct children of a process.
func childPIDs(t *testing.T, pid int) (pids []int) {
	t.Helper()
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", pid, pid))
	if err != nil {
		t.Fatalf("finding the worker processes: %v", err)
	}
	for field := range strings.FieldsSeq(string(raw)) {
		var child int
		if _, err := fmt.Sscan(field, &child); err == nil {
			pids = append(pids, child)
		}
	}
	return pids
}
