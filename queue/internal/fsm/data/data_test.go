package data

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	ofSets  = wire.DataTable_DATA_TABLE_SETS
	ofFiles = wire.DataTable_DATA_TABLE_FILES
)

// node is a machine with a store.
type node struct {
	t        *testing.T
	machine  *fsm.Machine
	store    [fsm.Buckets]map[string][]byte
	now      int64
	maxBytes uint64
}

func newNode(t *testing.T) *node {
	t.Helper()
	n := &node{t: t, machine: fsm.New(Kind), now: 1000, maxBytes: 1 << 30}
	for i := range n.store {
		n.store[i] = map[string][]byte{}
	}
	return n
}

func (n *node) state() *State { return fsm.StateOf[*State](n.machine) }

func (n *node) apply(c *wire.DataCommand) fsm.Result {
	n.t.Helper()
	c.NowUnixMs, c.MaxBytes = n.now, n.maxBytes
	body, err := proto.Marshal(c)
	if err != nil {
		n.t.Fatal(err)
	}
	batch := raftcmd.Batch{Commands: []raftcmd.Command{raftcmd.ToKind{Kind: Kind.Number, Body: body}}}
	results, _, ops := n.machine.Apply(n.machine.Applied()+1, batch)
	for _, op := range ops {
		if op.Value == nil {
			delete(n.store[op.Bucket], string(op.Key))
		} else {
			n.store[op.Bucket][string(op.Key)] = op.Value
		}
	}
	return results[0]
}

func (n *node) write(w *wire.DataWrite) fsm.Result {
	n.t.Helper()
	return n.apply(&wire.DataCommand{Command: &wire.DataCommand_Write{Write: w}})
}

func (n *node) part(id string, number uint32, size int) fsm.Result {
	n.t.Helper()
	part := &wire.DataPart{Id: []byte(id), Number: number, Data: make([]byte, size), EndUnixMs: n.now + 50}
	return n.apply(&wire.DataCommand{Command: &wire.DataCommand_Part{Part: part}})
}

// sweep does what the leader does when nobody reads.
func (n *node) sweep() {
	n.t.Helper()
	for n.apply(&wire.DataCommand{Command: &wire.DataCommand_Expire{Expire: 3}}).More {
	}
	for _, seq := range slices.Collect(n.state().Retired) {
		n.apply(&wire.DataCommand{Command: &wire.DataCommand_Free{Free: seq}})
	}
}

// restart loads the machine from the store.
func (n *node) restart() {
	n.t.Helper()
	loaded, err := fsm.Load(n.machine.Applied(), func(yield func(fsm.Op) error) error {
		for b, pairs := range n.store {
			for _, key := range slices.Sorted(maps.Keys(pairs)) {
				if fsm.Bucket(b) == fsm.BucketPayload {
					break
				}
				if err := yield(fsm.Op{Bucket: fsm.Bucket(b), Key: []byte(key), Value: pairs[key]}); err != nil {
					return err
				}
			}
		}
		return nil
	}, Kind)
	if err != nil {
		n.t.Fatal(err)
	}
	if after := fsm.StateOf[*State](loaded); loaded.Hash() != n.machine.Hash() || after.totals != n.state().totals ||
		after.usedBytes != n.state().usedBytes {
		n.t.Fatalf("the loaded state differs: %+v, want %+v", after.totals, n.state().totals)
	}
	n.machine = loaded
}

// value returns the content of a value.
func (n *node) value(id string) (content string, it Item) {
	it, _ = n.state().Get(ofSets, Key("", id), n.now)
	if it.Seq == 0 {
		return it.Note, it
	}
	return string(n.store[fsm.BucketPayload][seqKey(it.Seq)]), it
}

func (n *node) want(what string, got fsm.Result, code fsm.Code) fsm.Result {
	n.t.Helper()
	if got.Code != code {
		n.t.Fatalf("%s: %+v, want the code %d", what, got, code)
	}
	return got
}

func put(t wire.DataTable, id string, body []byte, end int64) *wire.DataWrite {
	return &wire.DataWrite{Table: t, Id: id, EndUnixMs: end, Change: &wire.DataWrite_Body{Body: body}}
}

func finish(id, upload string, size uint64) *wire.DataWrite {
	whole := &wire.DataUpload{Id: []byte(upload), Size: size}
	return &wire.DataWrite{Table: ofFiles, Id: id, Change: &wire.DataWrite_Upload{Upload: whole}}
}

// modelled is what a value should be.
type modelled struct {
	content string
	etag    uint64
	end     int64
}

// expect returns what a write makes of a value, and the write's code.
func (m modelled) expect(w *wire.DataWrite) (modelled, fsm.Code) {
	if w.GetIfMatch() != nil && (m.etag == 0 || w.GetIfMatch().GetTags()[0] != m.etag) ||
		w.GetIfNoneMatch() != nil && m.etag != 0 {
		return m, fsm.Stale
	}
	switch change := w.GetChange().(type) {
	case *wire.DataWrite_Body:
		return modelled{content: string(change.Body), etag: 1, end: w.GetEndUnixMs()}, fsm.OK
	case *wire.DataWrite_Add:
		number, err := strconv.Atoi(m.content)
		if err != nil && m.etag != 0 {
			return m, fsm.Conflict
		}
		if w.GetEndUnixMs() != 0 {
			m.end = w.GetEndUnixMs()
		}
		return modelled{content: strconv.Itoa(number + 1), etag: 1, end: m.end}, fsm.OK
	}
	return modelled{}, fsm.OK
}

// Random writes beside a model, with sweeps and restarts between them. In the end everything has left the store.
func TestValuesFollowTheirModel(t *testing.T) {
	t.Parallel()
	random, n := rand.New(rand.NewPCG(3, 4)), newNode(t)
	model := map[string]modelled{}
	highest := uint64(0)
	for step := range 5000 {
		n.now += random.Int64N(3)
		id := fmt.Sprint("id-", random.IntN(20))
		before := model[id]
		if before.end != 0 && before.end <= n.now {
			before = modelled{}
		}
		bodies := []string{"", "41", "text", "1-1", fmt.Sprintf("%0200d text", step)}
		w := put(ofSets, id, []byte(bodies[random.IntN(len(bodies))]), random.Int64N(2)*(n.now+1+random.Int64N(40)))
		switch random.IntN(8) {
		case 0:
			w.Change = &wire.DataWrite_Delete{Delete: true}
		case 1, 2, 3:
			w.Change = &wire.DataWrite_Add{Add: 1}
		}
		switch random.IntN(6) {
		case 0:
			w.IfNoneMatch = &wire.DataTags{Any: true}
		case 1:
			w.IfMatch = &wire.DataTags{Tags: []uint64{model[id].etag - random.Uint64N(2)}}
		}
		after, code := before.expect(w)
		if result := n.want(fmt.Sprint(step, w, before), n.write(w), code); code == fsm.OK {
			if result.Index <= highest {
				t.Fatalf("step %d: the ETag %d follows %d", step, result.Index, highest)
			}
			highest = result.Index
			after.etag *= highest
		}
		model[id] = after
		switch random.IntN(100) {
		case 0:
			n.restart()
		case 1, 2:
			n.sweep()
		}
		if content, it := n.value(id); (modelled{content, it.ETag, it.End}) != after {
			t.Fatalf("step %d, %v: %q %+v, want %+v", step, w, content, it, after)
		}
	}
	for id := range model {
		n.write(put(ofSets, id, []byte("last"), n.now+1))
	}
	n.now++
	n.sweep()
	n.isEmpty()
}

func (n *node) isEmpty() {
	n.t.Helper()
	n.restart()
	if records, payloads := len(n.store[fsm.BucketKind]), len(n.store[fsm.BucketPayload]); records+payloads > 0 ||
		n.state().Used() > 0 {
		n.t.Errorf("%d records and %d payloads are left, and %d bytes count", records, payloads, n.state().Used())
	}
}

func TestAKeyCountsOnceUntilItEnds(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	count := func(key, request string) fsm.Result {
		return n.write(&wire.DataWrite{Table: ofSets, Id: "n", Change: &wire.DataWrite_Add{Add: 1}, Key: &wire.DataKey{
			Digest: []byte(key), Request: []byte(request), EndUnixMs: n.now + 10, MaxKeys: 2,
		}})
	}
	first := n.want("the first", count("a", "1"), fsm.OK)
	n.want("another key", count("b", "1"), fsm.OK)
	n.restart()
	if again := count("a", "1"); !again.Repeated || again.Detail != "1" || again.Index != first.Index {
		t.Errorf("the repeat: %+v, the first: %+v", again, first)
	}
	n.want("another request", count("a", "2"), fsm.Invalid)
	n.want("a third key", count("c", "1"), fsm.Full)
	if content, _ := n.value("n"); content != "2" || n.state().Used() != minChargedBytes {
		t.Errorf("the counter says %q, and %d bytes count", content, n.state().Used())
	}
	n.now += 10
	if late := count("a", "2"); late.Detail != "3" {
		t.Errorf("after the key's end: %+v", late)
	}
	n.sweep()
	n.want("a third key after a sweep", count("c", "1"), fsm.OK)
}

func TestRoom(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.maxBytes = 3 * minChargedBytes
	n.want("one byte", n.write(put(ofSets, "a", []byte("x"), 0)), fsm.OK)
	n.want("the rest", n.write(put(ofFiles, "b", make([]byte, 2*minChargedBytes), n.now+5)), fsm.OK)
	n.want("an empty value", n.write(put(ofSets, "c", nil, 0)), fsm.Full)
	n.want("a counter", n.write(&wire.DataWrite{Table: ofSets, Id: "c", Change: &wire.DataWrite_Add{}}), fsm.Full)
	n.want("a part", n.part("u", 0, 1), fsm.Full)
	n.want("a value that grows", n.write(put(ofSets, "a", make([]byte, minChargedBytes+1), 0)), fsm.Full)
	n.maxBytes = 0
	n.want("a value that does not grow", n.write(put(ofSets, "a", bytes.Repeat([]byte("y"), minChargedBytes), 0)), fsm.OK)
	if at, ok := n.state().NextRoom(); !ok || at != n.now+5 {
		t.Errorf("the next room comes at %d, %t", at, ok)
	}
}

func TestAFileIsWholeOrNothing(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.want("a part without a first one", n.part("u", 1, 1), fsm.Conflict)
	n.want("the first part", n.part("u", 0, wire.PartSize), fsm.OK)
	n.want("the first part again", n.part("u", 0, wire.PartSize), fsm.OK)
	n.want("a gap", n.part("u", 2, 1), fsm.Conflict)
	n.restart()
	n.want("the last part", n.part("u", 1, 7), fsm.OK)
	n.want("a part behind the last", n.part("u", 2, 7), fsm.Conflict)
	n.want("another size", n.write(finish("f", "u", wire.PartSize)), fsm.NotFound)
	for id := range n.state().List(ofFiles, "", "", "", n.now) {
		t.Errorf("%s is listed before its end has come", id)
	}
	n.want("the file", n.write(finish("f", "u", wire.PartSize+7)), fsm.OK)
	n.want("the file again", n.write(finish("g", "u", wire.PartSize+7)), fsm.NotFound)

	n.want("an upload that is left", n.part("left", 0, wire.PartSize), fsm.OK)
	n.want("a file in its place", n.write(put(ofFiles, "f", []byte("new"), n.now+50)), fsm.OK)
	if parts := len(n.store[fsm.BucketPayload]); parts != 4 || n.state().Used() != 2*wire.PartSize+7+minChargedBytes {
		t.Errorf("%d payloads and %d bytes: the old file has to stay for its readers", parts, n.state().Used())
	}
	n.restart()
	n.now += 50
	n.sweep()
	n.isEmpty()
}

func TestListsStayInTheirNamespace(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	for _, namespace := range []string{"", "a", "ab"} {
		for end, id := range []string{"b1", "over", "a", "b2", "c"} {
			w := put(ofSets, id, nil, int64(end)*n.now)
			w.Namespace = namespace
			n.write(w)
		}
	}
	for _, c := range []struct{ prefix, after, want string }{
		{"", "", "[a b1 b2 c]"}, {"b", "", "[b1 b2]"}, {"b", "b1", "[b2]"}, {"b", "a", "[b1 b2]"}, {"", "b", "[b1 b2 c]"},
		{"b", "c", "[]"}, {"o", "", "[]"}, {"a", "", "[a]"},
	} {
		for _, namespace := range []string{"", "a", "ab"} {
			var ids []string
			for id := range n.state().List(ofSets, namespace, c.prefix, c.after, n.now) {
				ids = append(ids, id)
			}
			if got := fmt.Sprint(ids); got != c.want {
				t.Errorf("%+v in %q: %s", c, namespace, got)
			}
		}
	}
	want := []ExpiringItem{
		{ofSets, "", "a", 0, 2000}, {ofSets, "a", "a", 0, 2000}, {ofSets, "ab", "a", 0, 2000}, {ofSets, "", "b2", 0, 3000},
	}
	if got := n.state().EndingSoon(4, n.now); !slices.Equal(got, want) {
		t.Errorf("the next to end: %v", got)
	}
}
