package dashboard

import (
	"maps"
	"testing"
)

func TestDiffHasOnlyChangedHosts(t *testing.T) {
	t.Parallel()
	earlier := Snapshot{Hosts: map[string]string{"same": "a.example", "moved": "b.example", "removed": "c.example"}}
	current := Snapshot{Hosts: map[string]string{"same": "a.example", "moved": "d.example", "added": "e.example"}}
	want := map[string]string{"moved": "d.example", "removed": "", "added": "e.example"}
	if delta, changed := current.diff(earlier); !changed || !maps.Equal(delta.Hosts, want) {
		t.Errorf("Hosts = %v, changed = %t; want %v", delta.Hosts, changed, want)
	}
	if delta, changed := current.diff(current); changed {
		t.Errorf("an unchanged snapshot has the delta %+v", delta)
	}
}
