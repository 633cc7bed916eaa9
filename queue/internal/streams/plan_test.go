package streams

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// parseTable reads functions of the form "NAME:WORD,WORD", whose words describe their subscription to the stream
// "s". Their records have the given version.
func parseTable(text string, version uint64) map[string]tableFunction {
	functions := map[string]tableFunction{}
	for field := range strings.FieldsSeq(text) {
		name, words, _ := strings.Cut(field, ":")
		has := func(word string) bool { return strings.Contains(words, word) }
		f := tableFunction{publicName: name, version: &wire.Version{Epoch: 1, Seq: version}}
		f.isComplete, f.joinsOnly = !has("incomplete"), has("external")
		wanted := function.StreamSubscription{Name: "s", MaxAgeSeconds: 60, MaxLength: 10}
		if has("private") {
			wanted.Visibility = function.Private
		}
		if has("long") {
			wanted.MaxLength = 99
		}
		if has("broadcast") {
			wanted.DeliveryMode = function.BroadcastAll
		}
		if has("team") {
			f.namespace = "team"
		}
		if has("stale") {
			f.version.Seq = 0
		}
		if has("plain") {
			f.unprefixed = []string{"s"}
		}
		if has("public") || has("private") || has("plain") {
			f.streams = []function.StreamSubscription{wanted}
		}
		functions[name] = f
	}
	return functions
}

// converge plans and applies commands until none is left, and describes the stream.
func converge(t *testing.T, m *fsm.Machine, functions map[string]tableFunction, kindVersion uint8) string {
	t.Helper()
	state := fsm.StateOf[*stream.State](m)
	for range 4 {
		isGone := func(name string, _ time.Duration) bool { return name == "gone" }
		directory := Directory{state: state, kindVersion: kindVersion}
		p := planner{Directory: directory, functions: functions, maxStreams: 1, isGone: isGone}
		p.plan()
		for _, c := range p.commands {
			command, err := stream.EncodeCommand(c, nil)
			if err != nil {
				t.Fatal(err)
			}
			m.Apply(m.AppliedIndex()+1, raftcmd.Batch{Commands: []raftcmd.Command{command}})
		}
		if len(p.commands) > 0 {
			continue
		}
		text := "missing"
		if s := state.Stream("s"); s != nil {
			text = fmt.Sprint(map[bool]string{true: "private ", false: "public "}[s.Info().Private], s.Info().MaxLength)
			for _, sub := range s.Subscriptions() {
				text += " " + map[bool]string{false: "suspended:"}[sub.Active] + sub.Function
				if sub.DeliveryMode != "" {
					text += ":" + sub.DeliveryMode
				}
			}
		}
		for _, r := range p.refusals {
			text += " refused:" + r.Function
		}
		return text
	}
	t.Fatal("the plan does not converge")
	return ""
}

func TestPlan(t *testing.T) {
	for _, test := range []struct {
		name   string
		tables []string // in order of time
		want   string
	}{
		{"larger retention applies", []string{"a:public b:public,long"}, "public 99 a b"},
		{"retention follows its subscriber", []string{"a:public b:public,long", "a:public b:"}, "public 10 a"},
		{"absent subscriber keeps its retention", []string{"a:public b:public,long", "a:public"}, "public 99 a b"},
		{"long absence ends", []string{"a:public gone:public", "a:public"}, "public 10 a"},
		{"incomplete record ends nothing", []string{"a:public", "a:incomplete"}, "public 10 a"},
		{"incomplete record starts nothing", []string{"a:public,incomplete"}, "missing"},
		{"stale record ends nothing", []string{"a:public", "a:stale"}, "public 10 a"},
		{"mode follows the annotation", []string{"a:public", "a:public,broadcast"}, "public 10 a:BroadcastAll"},
		{"incomplete record keeps the mode", []string{"a:public,broadcast", "a:incomplete"}, "public 10 a:BroadcastAll"},
		{"older node defers a broadcast", []string{"(older node) a:public b:public,broadcast"}, "public 10 a refused:b"},
		{"older node ends no broadcast", []string{"a:public,broadcast", "(older node) a:public,broadcast"},
			"public 10 a:BroadcastAll"},
		{"private takes precedence", []string{"a:public,long b:private"}, "private 10 b refused:a"},
		{"broken private record blocks creation", []string{"a:public b:private,incomplete"}, "missing refused:a"},
		{"later public is refused", []string{"b:private", "a:public b:"}, "private 10 refused:a"},
		{"plain name creates public", []string{"a:plain"}, "public 10 a"},
		{"plain name joins private", []string{"b:private", "a:plain b:"}, "private 10 a"},
		{"plain name starts with private", []string{"a:plain b:private"}, "private 10 a b"},
		{"plain name stays in its namespace", []string{"a:plain,team b:private"}, "private 10 b refused:a"},
		{"plain name of external worker", []string{"a:private w:plain,external"}, "private 10 a refused:w"},
		{"later private is refused", []string{"a:public", "a:public b:private"}, "public 10 a refused:b"},
		{"other namespace is refused", []string{"a:private b:private,team"}, "private 10 a refused:b"},
		{"changed visibility suspends", []string{"a:public", "a:private"}, "public 10 suspended:a refused:a"},
		{"restored visibility resumes", []string{"a:public", "a:private", "a:public"}, "public 10 a"},
		{"external worker creates nothing", []string{"w:public,external"}, "missing refused:w"},
		{"external worker sets no retention", []string{"a:public w:public,external,long"}, "public 10 a w"},
		{"external worker lowers no retention", []string{"a:public w:public,long", "a:public w:public,external"},
			"public 99 a w"},
		{"external worker gets nothing private", []string{"a:private w:private,external"}, "private 10 a refused:w"},
	} {
		t.Run(test.name, func(t *testing.T) {
			m, got := fsm.New(stream.Kind), ""
			for i, table := range test.tables {
				kindVersion := stream.Kind.Version
				if rest, hasOlderNode := strings.CutPrefix(table, "(older node)"); hasOlderNode {
					table, kindVersion = rest, stream.Version5
				}
				got = converge(t, m, parseTable(table, uint64(i+1)), kindVersion)
			}
			if got != test.want {
				t.Errorf("got %q, want %q", got, test.want)
			}
		})
	}
}
