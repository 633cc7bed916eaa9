package idlecheck_test

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/decide"
	"github.com/slimfaas/slimfaas/scaler/internal/idlecheck"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator"
	"github.com/slimfaas/slimfaas/shared/function"
)

const secret = "s3cret"

// startReplica starts a server and returns it as a replica.
func startReplica(t *testing.T, handler http.HandlerFunc) *orchestrator.Replica {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	address := server.Listener.Addr().(*net.TCPAddr)
	return &orchestrator.Replica{Host: address.IP.String(), Ports: []uint32{uint32(address.Port)}}
}

// respondRaw returns a handler that sends the given bytes and closes the connection.
func respondRaw(response string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			_, _ = io.WriteString(conn, response)
			_ = conn.Close()
		}
	}
}

func TestOnlyACompleteSuccessfulResponseMeansIdle(t *testing.T) {
	t.Parallel()
	const ok, limit = "HTTP/1.1 200 OK\r\n", 64 << 10
	for name, c := range map[string]struct {
		handler http.HandlerFunc
		timeout time.Duration
		want    decide.IdleOutcome
		reason  string
	}{
		"idle":           {respondRaw(ok + "\r\nidle"), 0, decide.IdlePassed, ""},
		"text missing":   {respondRaw(ok + "\r\n" + secret), 0, decide.IdleBusy, "does not contain idle"},
		"forbidden text": {respondRaw(ok + "\r\nidle working " + secret), 0, decide.IdleBusy, "contains working"},
		"64 KiB":         {respondRaw(ok + "\r\nidle" + strings.Repeat(" ", limit-4)), 0, decide.IdlePassed, ""},
		"too large":      {respondRaw(ok + "\r\nidle" + strings.Repeat(" ", limit-3)), 0, decide.IdleFailed, "64 KiB"},
		"truncated":      {respondRaw(ok + "Content-Length: 9\r\n\r\nidle"), 0, decide.IdleFailed, "no complete"},
		"last chunk missing": {
			respondRaw(ok + "Transfer-Encoding: chunked\r\n\r\n4\r\nidle\r\n"), 0, decide.IdleFailed, "no complete",
		},
		"compressed": {respondRaw(ok + "Content-Encoding: gzip\r\n\r\nidle"), 0, decide.IdleFailed, "compressed"},
		"partial":    {respondRaw("HTTP/1.1 206 Partial\r\n\r\nidle"), 0, decide.IdleFailed, "returned 206"},
		"error":      {respondRaw("HTTP/1.1 503 " + secret + "\r\n\r\nidle"), 0, decide.IdleFailed, "returned 503"},
		"not HTTP":   {respondRaw(secret + "\r\n\r\n"), 0, decide.IdleFailed, "no complete"},
		"redirect": {func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/status" {
				t.Error("a redirect was followed")
			}
			http.Redirect(w, r, "/idle", http.StatusFound)
		}, 0, decide.IdleFailed, "redirects are not followed"},
		"no response": {
			func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
			50 * time.Millisecond, decide.IdleFailed, "timed out",
		},
		"headers and query": {func(w http.ResponseWriter, r *http.Request) {
			if r.Host == "app" && r.Header.Get("X-Key") == secret && r.URL.Query().Get("key") == secret {
				_, _ = io.WriteString(w, "idle")
			}
		}, 0, decide.IdlePassed, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got := idlecheck.Checker{}.Check(t.Context(), "f", startReplica(t, c.handler), specWith(&function.IdleCheck{
				Path:        "/status?key=" + secret,
				Headers:     map[string]string{"host": "app", "X-Key": secret},
				Contains:    "idle",
				NotContains: "working",
				Timeout:     cmp.Or(c.timeout, time.Minute),
			}))
			if got.Outcome != c.want || !strings.Contains(got.Reason, c.reason) || strings.Contains(got.Reason, secret) {
				t.Errorf("got %+v, want outcome %d with %q and no secret", got, c.want, c.reason)
			}
		})
	}
}

func specWith(check *function.IdleCheck) *function.Specification {
	return &function.Specification{IdleCheck: check}
}

func TestH2CAppliesToThePortForCalls(t *testing.T) {
	t.Parallel()
	writeProto := func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.Proto) }
	server := httptest.NewUnstartedServer(http.HandlerFunc(writeProto))
	server.Config.Protocols = &http.Protocols{}
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	defer server.Close()
	callPort := server.Listener.Addr().(*net.TCPAddr).Port
	replica := &orchestrator.Replica{Host: "127.0.0.1", Ports: []uint32{uint32(callPort)}}
	otherPort := int(startReplica(t, writeProto).Ports[0])
	for port, proto := range map[int]string{0: "HTTP/2.0", callPort: "HTTP/2.0", otherPort: "HTTP/1.1"} {
		spec := specWith(&function.IdleCheck{Path: "/", Port: port, Contains: proto, Timeout: time.Minute})
		spec.H2C = true
		if got := (idlecheck.Checker{}).Check(t.Context(), "f", replica, spec); got.Outcome != decide.IdlePassed {
			t.Errorf("check of port %d = %+v, want it to pass over %s", port, got, proto)
		}
	}
}

func TestPortMustBeTheReplicasOwn(t *testing.T) {
	t.Parallel()
	replica := startReplica(t, func(http.ResponseWriter, *http.Request) { t.Error("the port for calls was asked") })
	statusPort := startReplica(t, func(http.ResponseWriter, *http.Request) {}).Ports[0]
	check := &function.IdleCheck{Path: "/", Port: int(statusPort), Timeout: time.Minute}
	expect := func(description string, want decide.IdleOutcome) {
		t.Helper()
		if got := (idlecheck.Checker{}).Check(t.Context(), "f", replica, specWith(check)); got.Outcome != want {
			t.Errorf("%s: got %+v, want outcome %d", description, got, want)
		}
	}
	expect("own address", decide.IdlePassed)
	replica.HasSharedAddress = true
	expect("undeclared port on the node's address", decide.IdleFailed)
	replica.Ports = append(replica.Ports, statusPort)
	expect("declared port on the node's address", decide.IdlePassed)
	replica.Host = ""
	expect("no address", decide.IdleFailed)
}

// steadyCPU reports a constant CPU usage, or an error.
type steadyCPU struct {
	since time.Time
	cores float64
	err   error
}

func (c steadyCPU) CPUTime(context.Context, string, string) (orchestrator.CPUTime, error) {
	return orchestrator.CPUTime{At: time.Now(), Used: time.Hour + time.Duration(c.cores*float64(time.Since(c.since)))}, c.err
}

func TestCPUBelow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		for name, c := range map[string]struct {
			meter orchestrator.CPUMeter
			path  string
			want  decide.IdleOutcome
		}{
			"below":                 {steadyCPU{now, 0.04, nil}, "", decide.IdlePassed},
			"above":                 {steadyCPU{now, 0.06, nil}, "", decide.IdleBusy},
			"below, but path fails": {steadyCPU{now, 0, nil}, "/", decide.IdleFailed},
			"time decreases":        {steadyCPU{now, -1, nil}, "", decide.IdleFailed},
			"no reading":            {steadyCPU{now, 0, io.EOF}, "", decide.IdleFailed},
			"agent cannot measure":  {steadyCPU{now, 0, errors.ErrUnsupported}, "", decide.IdleUnsupported},
			"platform has no meter": {nil, "/", decide.IdleUnsupported},
		} {
			got := idlecheck.Checker{CPU: c.meter}.Check(t.Context(), "f", &orchestrator.Replica{},
				specWith(&function.IdleCheck{CPUBelow: 5, Path: c.path}))
			if got.Outcome != c.want {
				t.Errorf("%s: got %+v, want outcome %d", name, got, c.want)
			}
		}
	})
}

func TestMisspeltFieldNeverMeansIdle(t *testing.T) {
	t.Parallel()
	spec, _ := function.Parse("f", map[string]string{function.AnnotationIdleCheck: `{"cpuBelow": "5%", "Path": "/"}`})
	checker := idlecheck.Checker{CPU: steadyCPU{time.Now(), 0, nil}}
	var state decide.ReplicaIdleState
	state.Record(time.Now(), checker.Check(t.Context(), "f", &orchestrator.Replica{}, &spec))
	if state.MayStop(time.Now().Add(24*time.Hour), spec.IdleCheck) {
		t.Errorf("the replica may stop: %+v", state)
	}
}
