package certs_test

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/scaler/internal/certs"
)

// fakeSecretStore keeps Secrets in memory, with the API server's conflict rules.
type fakeSecretStore struct {
	mu      sync.Mutex
	secrets map[string]map[string][]byte
	version map[string]int
}

func newFakeSecretStore() *fakeSecretStore {
	return &fakeSecretStore{secrets: map[string]map[string][]byte{}, version: map[string]int{}}
}

func (s *fakeSecretStore) Secret(_ context.Context, name string) (map[string][]byte, string, bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	data, found := s.secrets[name]
	return maps.Clone(data), strconv.Itoa(s.version[name]), found, nil
}

func (s *fakeSecretStore) CreateSecret(_ context.Context, name string, data map[string][]byte) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, found := s.secrets[name]; found {
		return false, nil
	}
	s.secrets[name] = maps.Clone(data)
	return true, nil
}

func (s *fakeSecretStore) ReplaceSecret(_ context.Context, name, version string, data map[string][]byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if version != strconv.Itoa(s.version[name]) {
		return errors.New("conflict")
	}
	s.version[name]++
	s.secrets[name] = maps.Clone(data)
	return nil
}

var discardLog = slog.New(slog.DiscardHandler)

func parseCertificate(t *testing.T, pemData []byte) *x509.Certificate {
	t.Helper()
	block, _ := pem.Decode(pemData)
	if block == nil {
		t.Fatalf("no certificate: %q", pemData)
	}
	c, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestInitIsIdempotent(t *testing.T) {
	t.Parallel()
	store := newFakeSecretStore()
	var wg sync.WaitGroup
	for range 3 { // as when a Kubernetes Job is restarted while its first pod still runs
		wg.Go(func() {
			if err := certs.Init(t.Context(), store, discardLog); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	for name, want := range map[string][]string{
		certs.CASecret: {"ca.crt", "ca.key"},
		certs.BusSecret: {
			"bus-edge.pub", "bus-edge.seed", "bus-queue.pub", "bus-queue.seed", "bus-scaler.pub", "bus-scaler.seed",
			"routes.password", "token-edge",
			"token-queue", "token-scaler",
		},
		certs.TLSSecret: {"ca.crt", "edge.crt", "edge.key", "queue.crt", "queue.key", "scaler.crt", "scaler.key"},
	} {
		if got := slices.Sorted(maps.Keys(store.secrets[name])); !slices.Equal(got, want) {
			t.Errorf("%s holds %v", name, got)
		}
	}
	ca := parseCertificate(t, store.secrets[certs.CASecret]["ca.crt"])
	queueCert := parseCertificate(t, store.secrets[certs.TLSSecret]["queue.crt"])
	if err := queueCert.CheckSignatureFrom(ca); err != nil {
		t.Errorf("the stored CA did not issue the stored certificate: %v", err)
	}
	for _, name := range []string{"queue", "slimfaas-queue-0", "slimfaas-queue-6"} {
		if !slices.Contains(queueCert.DNSNames, name) {
			t.Errorf("the queue's certificate carries %v", queueCert.DNSNames)
		}
	}
	before := maps.Clone(store.secrets[certs.TLSSecret])
	if err := certs.Init(t.Context(), store, discardLog); err != nil ||
		!bytes.Equal(before["edge.key"], store.secrets[certs.TLSSecret]["edge.key"]) {
		t.Errorf("a second run changed something: %v", err)
	}
	delete(store.secrets, certs.TLSSecret) // as if the first run had been interrupted
	if err := certs.Init(t.Context(), store, discardLog); err != nil {
		t.Fatal(err)
	}
	if err := parseCertificate(t, store.secrets[certs.TLSSecret]["edge.crt"]).CheckSignatureFrom(ca); err != nil {
		t.Errorf("the missing certificate was issued by another CA: %v", err)
	}
}

func TestRenewKeepsCA(t *testing.T) {
	t.Parallel()
	store := newFakeSecretStore()
	if err := certs.Renew(t.Context(), store, time.Now(), false, discardLog); err == nil {
		t.Error("Renew succeeded without any Secrets")
	}
	if err := certs.Init(t.Context(), store, discardLog); err != nil {
		t.Fatal(err)
	}
	// After the CA has been replaced, the programs trust only the old one until the bundle has both.
	delete(store.secrets, certs.CASecret)
	if err := certs.Init(t.Context(), store, discardLog); err != nil {
		t.Fatal(err)
	}
	version := store.version[certs.TLSSecret]
	err := certs.Renew(t.Context(), store, time.Now(), true, discardLog)
	if !errors.As(err, &x509.UnknownAuthorityError{}) || store.version[certs.TLSSecret] != version {
		t.Fatalf("Renew did not refuse a CA that the programs do not trust: %v", err)
	}
	bundle := slices.Concat(store.secrets[certs.TLSSecret]["ca.crt"], store.secrets[certs.CASecret]["ca.crt"])
	store.secrets[certs.TLSSecret]["ca.crt"] = bundle
	before := maps.Clone(store.secrets[certs.TLSSecret])
	for _, step := range []struct {
		elapsed     time.Duration
		force       bool
		wantRenewed bool
	}{{0, false, false}, {200 * 24 * time.Hour, false, false}, {300 * 24 * time.Hour, false, true}, {0, true, true}} {
		if err := certs.Renew(t.Context(), store, time.Now().Add(step.elapsed), step.force, discardLog); err != nil {
			t.Fatal(err)
		}
		after := store.secrets[certs.TLSSecret]
		if changed := !bytes.Equal(after["edge.crt"], before["edge.crt"]); changed != step.wantRenewed {
			t.Errorf("%+v: changed %v", step, changed)
		}
		if !bytes.Equal(after["ca.crt"], bundle) {
			t.Error("the bundle was replaced")
		}
		before = maps.Clone(after)
	}
	if err := certs.Renew(t.Context(), store, time.Now().Add(9*365*24*time.Hour), false, discardLog); err == nil {
		t.Error("Renew accepted a CA that is about to expire")
	}
}
