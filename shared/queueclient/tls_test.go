package queueclient

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

func newCertFiles(t *testing.T, ca *tlsconf.Authority, names ...string) *tlsconf.Files {
	t.Helper()
	dir := t.TempDir()
	if err := ca.Write(dir, nil, time.Now().Add(time.Hour), names...); err != nil {
		t.Fatal(err)
	}
	f, err := tlsconf.Open(dir, slog.New(slog.DiscardHandler), names...)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestTLSFollowsLeaderAndRejectsWrongCertificates(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		ca, err := tlsconf.NewAuthority(time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		enableTLS := func(c *fakeCluster) { c.tls = newCertFiles(t, ca, "queue").Server(tlsconf.Names("edge")) }
		c := newCluster(t, 3, enableTLS)
		client := c.newClient(t, func(o *Options) { o.TLS = newCertFiles(t, ca, "edge").Client(tlsconf.Names("queue")) })
		for i, n := range c.nodes { // TLS must be used although leader addresses have no scheme and the endpoints say http
			c.setLeader(n)
			id := fmt.Sprint("id", i)
			if _, err := client.Do(timeoutCtx(t, 20*time.Second), acceptOp(id)); err != nil {
				t.Fatalf("Do(%s) over TLS: %v", id, err)
			}
			if !c.isCommitted(id) {
				t.Fatalf("Do(%s) succeeded, but the operation is not committed", id)
			}
			openWelcomedStream(t, client, n.name)
		}
		for name, misconfigure := range map[string]func(*Options){
			"wrong server name":   func(o *Options) { o.TLS = newCertFiles(t, ca, "edge").Client(tlsconf.Names("vault")) },
			"wrong client name":   func(o *Options) { o.TLS = newCertFiles(t, ca, "visitor").Client(tlsconf.Names("queue")) },
			"an edge without TLS": func(*Options) {},
			"a foreign certificate": func(o *Options) {
				o.TLS = newCertFiles(t, newOtherCA(t), "edge").Client(tlsconf.Names("queue"))
			},
		} {
			_, err := c.newClient(t, misconfigure, shortLeaderWait).Do(timeoutCtx(t, 5*time.Second), acceptOp(name))
			if err == nil {
				t.Errorf("%s: Do() succeeded, want an error", name)
			}
			if c.isCommitted(name) {
				t.Errorf("%s: the operation was committed, want it refused; Do() = %v", name, err)
			}
		}
	})
}

func newOtherCA(t *testing.T) *tlsconf.Authority {
	t.Helper()
	a, err := tlsconf.NewAuthority(time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return a
}
