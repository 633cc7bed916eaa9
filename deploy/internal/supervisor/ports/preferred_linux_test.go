package ports

import (
	"errors"
	"net"
	"path/filepath"
	"testing"
)

// assignDashboardPorts assigns a port with the purpose "page" (the dashboard) to each of two processes, "a"
// and "b". They prefer portA and portB, where 0 means no preference. The result is also stored at path.
func assignDashboardPorts(t *testing.T, block *Block, path string, portA, portB int) Assignments {
	t.Helper()
	requests := []Request{
		{Process: "a", Purpose: "page", PreferredPort: portA}, {Process: "b", Purpose: "page", PreferredPort: portB},
	}
	assigned, err := block.AssignPorts(path, requests, avoidNone)
	if err != nil {
		t.Fatal(err)
	}
	return assigned
}

func TestAssignPortsUsesPreferredOrNextFreePort(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "ports.json")
	block := mustReserveBlock(t, path)
	// Process "a" always prefers 19631, and process "b" 19632. portA and portB are the ports that they must
	// get.
	expectPorts := func(situation string, block *Block, path string, portA, portB int) {
		t.Helper()
		assigned := assignDashboardPorts(t, block, path, 19631, 19632)
		if got := assigned["a"]["page"]; got != portA {
			t.Errorf("%s: port of a = %d, want %d", situation, got, portA)
		}
		if got := assigned["b"]["page"]; got != portB {
			t.Errorf("%s: port of b = %d, want %d", situation, got, portB)
		}
	}
	other, err := net.Listen("tcp", "127.0.0.1:19631")
	if err != nil {
		t.Fatal(err)
	}
	expectPorts("while another program has the port", block, path, 19633, 19632)
	other.Close()
	expectPorts("when the port is free again", block, path, 19631, 19632)
	// The first stack still holds 19631, 19632 and, from the first step, 19633. The requests search upward
	// from their preferred ports in turns, one port at a time, so process "b" reaches 19634 before process
	// "a" does.
	expectPorts("while another stack has reserved the ports", mustReserveBlock(t, path+"2"), path+"2", 19635, 19634)
}

func TestStacksThatStartTogetherDoNotShareAnEntryPort(t *testing.T) {
	t.Parallel()
	first, second := mustReserveBlock(t, t.TempDir()), mustReserveBlock(t, t.TempDir())
	if err := first.Claim(19781, 2, "edges"); err != nil {
		t.Fatal(err)
	}
	err := second.Claim(19782, 1, "edges")
	if busy, ok := errors.AsType[*BusyError](err); !ok || busy.Port != 19782 {
		t.Errorf("a port on which the first stack does not listen yet: %v", err)
	}
	if err := second.Claim(19783, 1, "edges"); err != nil {
		t.Errorf("the next port: %v", err)
	}
}

func TestAssignPortsKeepsPreviousPortIfPreferredIsUnusable(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "ports.json")
	block := mustReserveBlock(t, path)
	old := assignDashboardPorts(t, block, path, 0, 0)
	for range 2 {
		assigned := assignDashboardPorts(t, block, path, 19731, 65536) // b prefers an invalid port, so it keeps its old one
		if got := assigned["a"]["page"]; got != 19731 {
			t.Errorf("port of a = %d, want the preferred 19731", got)
		}
		if got, want := assigned["b"]["page"], old["b"]["page"]; got != want {
			t.Errorf("port of b = %d, want its old port %d", got, want)
		}
	}
}
