package dockeragent

import (
	"strings"
	"testing"
	"time"
)

// A container is PROJECT/N, where a higher N is newer. One whose name ends with ! is not restorable.
func TestPruneIsToldFromOtherRemovals(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ events, want string }{
		"a prune":                        {"marker rm=b/2 rm=c/9! rm=a/1 prune", "a/1 b/2"},
		"a down before it":               {"rm=b/2 marker rm=a/1 prune", "a/1"},
		"a deployment before it":         {"kill=a/2! die=a/2! rm=a/2! marker rm=a/1 prune", "a/1"},
		"a restart before it":            {"kill=a/2! die=a/2! start=a/2! marker rm=a/1 prune", "a/1"},
		"an old stop":                    {"kill=a/2! die=a/2! wait=1m marker rm=a/1 prune", "a/1"},
		"a filter spares the marker":     {"rm=a/1 prune", ""},
		"rm of all, then a prune":        {"marker rm=a/1 marker prune", ""},
		"rm of all, then with a filter":  {"marker rm=a/1 wait=1s prune", ""},
		"rm of the marker long ago":      {"marker wait=1h rm=a/1 prune", ""},
		"a down overtakes it":            {"marker rm=a/1 rm=b/3 rm=a/2 prune", "b/3"},
		"a down is stopping a container": {"kill=a/3! marker rm=b/2 rm=a/1 prune", "b/2"},
		"a down has stopped a container": {"kill=a/3! die=a/3! marker rm=a/3! rm=b/2 rm=a/1 prune", "b/2"},
		"a down goes on after it":        {"marker rm=b/2 rm=a/1 prune rm=a/3!", "b/2"},
		"a gap during it":                {"marker gap rm=a/1 prune", ""},
		"a gap after it":                 {"marker rm=a/1 prune gap", ""},
	} {
		var log pruneLog
		var ended *prune
		now := time.Unix(1000, 0)
		for event := range strings.FieldsSeq(c.events) {
			action, id, _ := strings.Cut(event, "=")
			project, number, _ := strings.Cut(id, "/")
			switch action {
			case "marker":
				log.recordMarkerRemoval(now)
			case "rm":
				r := removal{id: id, project: project}
				if !strings.HasSuffix(id, "!") {
					r.restorable = &restorable{containerInfo: &containerInfo{image: id, createdAt: time.Unix(int64(number[0]), 0)}}
				}
				log.recordRemoval(now, r)
			case "prune":
				ended = log.recordPrune(now)
			case "kill":
				log.recordForeignStop(now, id, project)
			case "die":
				log.recordExit(now, id)
			case "start":
				log.recordStart(id)
			case "gap":
				log.recordGap()
			case "wait":
				now = now.Add(must[time.Duration](t)(time.ParseDuration(id)))
			}
		}
		var got []string
		if ended != nil {
			pruned, _ := log.settle(ended)
			for _, r := range pruned {
				got = append(got, r.image)
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: restored %q, want %q", name, got, c.want)
		}
	}
}
