package cli

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestPortsAreShown(t *testing.T) {
	t.Parallel()
	var listing overview
	var result explanation
	for text, target := range map[string]any{
		`{"Functions": [
			{"Name": "db", "State": "Ready", "TCPOnly": true, "Connections": 2,
			 "Ports": [{"Port": 5432, "Protocol": "tcp", "AllowFrom": ["10.0.0.0/8"]}]},
			{"Name": "web", "State": "Asleep"}]}`: &listing,
		`{"Function": "db", "Facts": {"InFlight": 2, "Streams": 2, "Connections": 2}, "Ports": [
			{"Port": 5432, "Protocol": "tcp", "AllowFrom": ["10.0.0.0/8"], "WakeOnData": true, "OpenOn": ["a"]},
			{"Port": 21000, "ReplicaPort": 22, "Protocol": "tcp", "Service": "git:22", "OpenOn": ["a"], "ClosedOn": ["b"]},
			{"Port": 80, "Protocol": "http", "ClosedOn": ["a"]}]}`: &result,
	} {
		if err := json.Unmarshal([]byte(text), target); err != nil {
			t.Fatal(err)
		}
	}
	var out strings.Builder
	if err := listing.print(&out, wire.Suggester{}); err != nil {
		t.Fatal(err)
	}
	if err := result.print(&out, &listing, wire.Suggester{}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`URL +PORTS\n`, `db .* - +5432/tcp \(exposed\), 2 connections\n`, `/function/web/ +-\n`,
		`Listens on: +5432/tcp; admits internal callers and 10.0.0.0/8; wakes on the first byte\n`,
		`Service git:22/tcp \(edge port 21000\) to replica port 22; internal callers only; open on 1 of 2 edges\n`,
		` 80/http; not open\n`, `TCP connections: +2\n`,
	} {
		if !regexp.MustCompile(want).MatchString(out.String()) {
			t.Errorf("no match for %s in:\n%s", want, &out)
		}
	}
	if strings.Contains(out.String(), "/function/db") || strings.Contains(out.String(), "WebSocket") {
		t.Errorf("a function with only TCP ports is shown with HTTP:\n%s", &out)
	}
}
