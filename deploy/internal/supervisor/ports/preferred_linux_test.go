package ports

import (
	"net"
	"path/filepath"
	"testing"
)

// chooseDashboardPorts assigns ports to two processes, "a" and "b", that prefer portA and portB.
func chooseDashboardPorts(t *testing.T, b *Block, path string, portA, portB int) Assignments {
	t.Helper()
	requests := []Request{
		{Process: "a", Purpose: "page", PreferredPort: portA}, {Process: "b", Purpose: "page", PreferredPort: portB},
	}
	assigned, err := b.AssignPorts(path, requests, avoidNone)
	if err != nil {
		t.Fatal(err)
	}
	return assigned
}

func TestChooseUsesPreferredOrNextFreePort(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "ports.json")
	block := mustReserveBlock(t, path)
	expect := func(situation string, b *Block, path string, portA, portB int) {
		t.Helper()
		assigned := chooseDashboardPorts(t, b, path, 19631, 19632)
		if assigned["a"]["page"] != portA || assigned["b"]["page"] != portB || assigned["a"][LegacyPurpose("page")] != 0 {
			t.Errorf("%s: %v", situation, assigned)
		}
	}
	other, err := net.Listen("tcp", "127.0.0.1:19631")
	if err != nil {
		t.Fatal(err)
	}
	expect("while another program has the port", block, path, 19633, 19632)
	other.Close()
	expect("when the port is free again", block, path, 19631, 19632)
	expect("while another stack has reserved the ports", mustReserveBlock(t, path+"2"), path+"2", 19635, 19634)
}

func TestChooseKeepsLegacyPortBesidePreferred(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "ports.json")
	block := mustReserveBlock(t, path)
	old := chooseDashboardPorts(t, block, path, 0, 0)
	for range 2 {
		assigned := chooseDashboardPorts(t, block, path, 19731, 65536) // b prefers an invalid port, so it keeps its old one
		if a := assigned["a"]; a["page"] != 19731 || a[LegacyPurpose("page")] != old["a"]["page"] ||
			assigned["b"]["page"] != old["b"]["page"] {
			t.Errorf("%v became %v", old, assigned)
		}
	}
}
