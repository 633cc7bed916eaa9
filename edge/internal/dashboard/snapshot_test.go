package dashboard

import (
	"maps"
	"testing"

	"github.com/slimfaas/slimfaas/shared/api/statusview"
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

func TestDiffSaysThatTheLastFollowerIsGone(t *testing.T) {
	t.Parallel()
	earlier := Snapshot{Followers: []statusview.Follower{{Name: "db.shop"}}}
	if delta, changed := (Snapshot{}).diff(earlier); !changed || delta.Followers == nil || len(delta.Followers) > 0 {
		t.Errorf("Followers = %#v, changed = %t; want an empty list that is not nil", delta.Followers, changed)
	}
}
