package fsm

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"runtime"
	"slices"
	"testing"

	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// Properties, after every entry of any commands: conservation, redriving, purging and burying included; the store holds exactly the
// state, payloads exactly of unfinished and dead calls, the parts of bodies and of uploads, and the kept answers; no upload outlives its
// session; a key leads to the same id until its time is up; a machine loaded from the store answers everything after as the one that
// lived on; one command per entry gives the same as many.
func TestRandomCommandsKeepTheLaws(t *testing.T) {
	testkit.Sequential(t)
	t.Parallel()
	for seed := range uint64(20) {
		entries := 600 // the checks after each entry grow with what there is: a few go deep, many go wide
		switch {
		case testing.Short():
			entries = 200
		case seed < 4 && os.Getenv("SLIMFAAS_FULL") != "":
			entries = 1500
		case seed < 4:
			entries = 1000
		}
		t.Run("", func(t *testing.T) {
			t.Parallel()
			run(t, seed, entries)
		})
	}
}

func run(t *testing.T, seed uint64, entries int) {
	t.Helper()
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 1)), machine: New(), nameless: seed%2 == 1}
	reloaded, single := New(), New()
	stored, storedSingly := disk{}, disk{}
	now := int64(1_000_000)
	keys := keyModel{}
	for index := uint64(1); index <= uint64(entries); index++ {
		now += int64(g.IntN(1000))
		b := g.batch(now)
		results, changes, ops := g.machine.Apply(index, b)
		stored.execute(ops)
		if err := keys.check(g.machine, b, results); err != nil {
			t.Fatalf("seed %d, entry %d: %v", seed, index, err)
		}

		otherResults, otherChanges, otherOps := reloaded.Apply(index, b)
		if !reflect.DeepEqual(results, otherResults) || !reflect.DeepEqual(changes, otherChanges) || !reflect.DeepEqual(ops, otherOps) {
			t.Fatalf("seed %d, entry %d: the reloaded machine differs", seed, index)
		}
		for i, c := range b.Commands {
			r, _, singleOps := single.Apply(index, raftcmd.Batch{NowUnixMs: b.NowUnixMs, Commands: []raftcmd.Command{c}})
			storedSingly.execute(singleOps)
			if !reflect.DeepEqual(r[0], results[i]) {
				t.Fatalf("seed %d, entry %d, command %d alone: %+v, in its batch %+v", seed, index, i, r[0], results[i])
			}
		}
		if err := lawful(g.machine, stored); err != nil {
			t.Fatalf("seed %d, entry %d: %v", seed, index, err)
		}
		if g.IntN(20) == 0 {
			var records uint64
			_ = g.machine.each(func(o Op) error { records += recordHash(o.Bucket, o.Key, o.Value); return nil })
			if records != g.machine.Hash() {
				t.Fatalf("seed %d, entry %d: hash is not that of the records", seed, index)
			}
			reloaded = g.reload(t, seed, index, stored)
		}
	}
	if single.Hash() != g.machine.Hash() || !reflect.DeepEqual(stored, storedSingly) {
		t.Fatalf("seed %d: splitting the batches made a difference", seed)
	}
}

// The same at length: as many commands as a busy node sees in minutes, whole entries against single commands, and at random moments
// the laws, and a machine loaded from the store that goes on in the place of another. SLIMFAAS_FULL=1 is a million commands for each of
// a hundred seeds.
func TestAMillionRandomCommands(t *testing.T) {
	testkit.Sequential(t)
	t.Parallel()
	seeds, commands, looks := uint64(2), 10_000, 100
	if os.Getenv("SLIMFAAS_FULL") != "" {
		seeds, commands, looks = 100, 1_000_000, 3000
	}
	for seed := range seeds {
		t.Run("", func(t *testing.T) {
			t.Parallel()
			runLong(t, seed, commands, looks)
		})
	}
}

// runLong looks at everything once in so many entries.
func runLong(t *testing.T, seed uint64, commands, looks int) {
	t.Helper()
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 2)), machine: New(), nameless: seed%2 == 1}
	reloaded, single := New(), New()
	stored := disk{}
	now := int64(1_000_000)
	for index := uint64(1); commands > 0; index++ {
		now += int64(g.IntN(1000))
		b := g.batch(now)
		commands -= len(b.Commands)
		results, _, ops := g.machine.Apply(index, b)
		stored.execute(ops)
		reloaded.Apply(index, b)
		for i, c := range b.Commands {
			r, _, _ := single.Apply(index, raftcmd.Batch{NowUnixMs: b.NowUnixMs, Commands: []raftcmd.Command{c}})
			if !reflect.DeepEqual(r[0], results[i]) {
				t.Fatalf("seed %d, entry %d, command %d alone: %+v, in its batch %+v", seed, index, i, r[0], results[i])
			}
		}
		if g.IntN(looks) > 0 && commands > 0 {
			continue
		}
		if h := g.machine.Hash(); h != reloaded.Hash() || h != single.Hash() {
			t.Fatalf("seed %d, entry %d: hashes %x, reloaded %x, singly %x", seed, index, h, reloaded.Hash(), single.Hash())
		}
		if err := lawful(g.machine, stored); err != nil {
			t.Fatalf("seed %d, entry %d: %v", seed, index, err)
		}
		reloaded = g.reload(t, seed, index, stored)
	}
}

// reload gives the machine that the store makes, which must be as the one that lives.
func (g *generator) reload(t *testing.T, seed, index uint64, stored disk) *Machine {
	t.Helper()
	loaded, err := Load(index, stored.each)
	if err != nil {
		t.Fatal(err)
	}
	if loaded.Hash() != g.machine.Hash() {
		t.Fatalf("seed %d, entry %d: loaded state differs", seed, index)
	}
	if err := loaded.Measure(func(seq uint64) (uint64, error) {
		return uint64(len(stored[BucketPayload][string(numberKey(seq))])), nil
	}); err != nil {
		t.Fatal(err)
	}
	if err := holdings(loaded, stored); err != nil {
		t.Fatalf("seed %d, entry %d: loaded: %v", seed, index, err)
	}
	return loaded
}

// keyModel is the promise of idempotency keys, kept the simple way: every use of each key.
type keyModel map[[2]string][]keyUse

type keyUse struct {
	id     raftcmd.ID
	hash   raftcmd.Hash
	caller raftcmd.Caller
	until  int64
}

func (known keyModel) check(m *Machine, b raftcmd.Batch, results []Result) error {
	for i, c := range b.Commands {
		a, ok := c.(raftcmd.Accept)
		r := results[i]
		if !ok || a.Key == "" || r.Repeated && r.ID == a.ID {
			continue // not keyed, or known by its id
		}
		pair := [2]string{a.Function, a.Key}
		uses := slices.DeleteFunc(known[pair], func(u keyUse) bool { return u.until <= m.nowMs })
		request := slices.IndexFunc(uses, func(u keyUse) bool { return u.hash == a.RequestHash })
		caller := slices.ContainsFunc(uses, func(u keyUse) bool { return u.caller == a.Caller })
		switch {
		case request >= 0 && (!r.Repeated || r.ID != uses[request].id):
			return errors.New("a repeat was not recognised")
		case request >= 0:
		case caller && r.Code != Conflict:
			return errors.New("another request of one caller under a key was let through")
		case caller:
		case r.Code == OK:
			if r.Repeated {
				return errors.New("a new key was taken for a repeat")
			}
			uses = append(uses, keyUse{a.ID, a.RequestHash, a.Caller, a.KeyUntilUnixMs})
		case r.Code == Conflict && a.Body != (raftcmd.Body{}): // its upload is not as it says: the key stays free
		case r.Code != Full || a.MaxKeys == 0:
			return errors.New("a new key was refused")
		}
		known[pair] = uses
	}
	return nil
}

// holdings counts anew what the machine keeps count of.
func holdings(m *Machine, stored disk) error {
	var all, outside Holding
	functions := map[string]Holding{}
	add := func(function string, strange bool, h Holding) {
		plus := func(to *Holding) {
			to.Calls, to.Bytes, to.Keys, to.Results = to.Calls+h.Calls, to.Bytes+h.Bytes, to.Keys+h.Keys, to.Results+h.Results
		}
		plus(&all)
		if strange {
			plus(&outside)
		}
		of := functions[function]
		plus(&of)
		functions[function] = of
	}
	bytesOf := func(c Call) uint64 {
		if c.Body != nil {
			return uint64(c.Size) + c.Body.Size
		}
		return uint64(c.Size)
	}
	for c := range m.Unfinished() {
		add(c.Function, c.Outside, Holding{Calls: 1, Bytes: bytesOf(c)})
	}
	for c := range m.DeadLetters() {
		add(c.Function, c.Outside, Holding{Bytes: bytesOf(c)})
	}
	for _, c := range m.calls {
		if x := c.extras; x != nil && x.responseSeq != 0 {
			n := uint64(len(stored[BucketPayload][string(numberKey(x.responseSeq))]))
			add(c.function.name, c.external, Holding{Bytes: n, Results: n})
		}
	}
	for _, k := range m.keys {
		name := ""
		if f := m.functionOf(k); f != nil {
			name = f.name
		}
		add(name, k.external, Holding{Keys: 1})
	}
	if all != m.All() || outside != m.Outside() {
		return fmt.Errorf("calls hold %+v, those from outside %+v, the machine says %+v and %+v", all, outside, m.All(), m.Outside())
	}
	for name := range m.functions {
		if m.HoldingOf(name) != functions[name] {
			return fmt.Errorf("%s holds %+v, the machine says %+v", name, functions[name], m.HoldingOf(name))
		}
	}
	return nil
}

func lawful(m *Machine, stored disk) error {
	if err := holdings(m, stored); err != nil {
		return err
	}
	gauges := map[string]*Counters{}
	payloads := 0
	hasAnswer := func(c Call) bool {
		if c.Answer == 0 {
			return true
		}
		payloads++
		_, ok := stored[BucketPayload][string(numberKey(c.Answer))]
		return ok && c.KeepResult
	}
	hasParts := func(seq uint64, parts uint32, size uint64) error {
		bytes := uint64(0)
		for n := range parts {
			value, ok := stored[BucketPayload][string(PartKey(seq, n))]
			if !ok {
				return errors.New("a part is gone")
			}
			bytes += uint64(len(value))
			payloads++
		}
		if bytes != size || parts == 0 {
			return errors.New("parts have not the bytes they should")
		}
		return nil
	}
	hasBody := func(c Call) error {
		if c.Body == nil {
			return nil
		}
		return hasParts(c.Body.Seq, c.Body.Parts, c.Body.Size)
	}
	live := map[uint64]bool{}
	for _, s := range m.Sessions() {
		live[s.ID] = !s.Vanished
	}
	uploading := uint64(0)
	for _, u := range m.Uploads() {
		if !live[u.Session] {
			return errors.New("an upload outlived its session")
		}
		if err := hasParts(m.uploads[u.ID].seq, u.Parts, u.Bytes); err != nil {
			return err
		}
		uploading += u.Bytes
	}
	if uploads, bytes := m.UploadSizes(); uploads != len(stored[BucketUpload]) || bytes != uploading || bytes > 100 || uploads > 6 {
		return errors.New("uploads are not counted right, or over their limits")
	}
	seen := uint64(0)
	for c := range m.Unfinished() {
		if c.Seq <= seen {
			return errors.New("unfinished calls are out of order")
		}
		seen = c.Seq
		if !hasAnswer(c) || c.Answer != 0 && c.State != Awaiting {
			return errors.New("answer of an unfinished call does not fit")
		}
		n := gauges[c.Function]
		if n == nil {
			n = &Counters{}
			gauges[c.Function] = n
		}
		n.countTransition(0, c.State)
		if running := c.State == Running || c.State == Awaiting; running != (c.Fence != 0) || (c.State == Running) != (c.Session != 0) {
			return errors.New("fence or session does not fit the state")
		}
		if (c.State == Waiting) != (c.NextAttemptUnixMs != 0) {
			return errors.New("next try does not fit the state")
		}
		if _, ok := stored[BucketPayload][string(numberKey(c.Seq))]; !ok {
			return errors.New("payload of an unfinished call is gone")
		}
		payloads++
		if err := hasBody(c); err != nil {
			return err
		}
	}
	for c := range m.Finished() {
		if c.Body != nil {
			return errors.New("a call that ended well has its body still")
		}
		if !hasAnswer(c) || (c.Answer != 0) != (c.KeptUntilMs != 0) {
			return errors.New("answer of a finished call does not fit")
		}
	}
	for c := range m.DeadLetters() {
		if !hasAnswer(c) {
			return errors.New("answer of a dead letter does not fit")
		}
		if _, ok := stored[BucketPayload][string(numberKey(c.Seq))]; !ok {
			return errors.New("payload of a dead letter is gone")
		}
		payloads++
		if err := hasBody(c); err != nil {
			return err
		}
	}
	if payloads != len(stored[BucketPayload]) {
		return errors.New("payloads are left over")
	}
	for _, n := range m.Counters() {
		if !n.Conserved() {
			return errors.New("not conserved: " + n.Function)
		}
		want := cmp.Or(gauges[n.Function], &Counters{})
		if n.Queued != want.Queued || n.Running != want.Running || n.Awaiting != want.Awaiting || n.Waiting != want.Waiting {
			return errors.New("gauges are wrong: " + n.Function)
		}
	}
	unfinished, finished, dead := m.Sizes()
	if unfinished+finished+dead != len(m.calls)+m.backlog.size || unfinished+finished+dead != len(stored[BucketCall]) {
		return errors.New("lists, index and store do not hold the same calls")
	}
	if len(m.keys) != m.keysByExpiry.Len() || len(m.keys) != len(stored[BucketKey]) {
		return errors.New("keys, their order and the store differ")
	}
	held := map[uint64]bool{}
	for _, s := range m.Sessions() {
		held[s.ID] = !s.Vanished
	}
	for _, l := range m.Locks() {
		if !held[l.Session] {
			return errors.New("a lock is held by no live session")
		}
	}
	return nil
}

// BenchmarkApply measures one accept, and what a queued call takes in memory (B/call; payloads are the store's).
func BenchmarkApply(b *testing.B) {
	m := New()
	payload := make([]byte, 1024)
	before := heapInUse()
	b.ReportAllocs()
	b.ResetTimer()
	for i := range b.N {
		var id raftcmd.ID
		binary.BigEndian.PutUint64(id[8:], uint64(i))
		m.Apply(uint64(i+1), raftcmd.Batch{Commands: []raftcmd.Command{raftcmd.Accept{ID: id, Function: "f", Payload: payload}}})
	}
	b.StopTimer()
	b.ReportMetric(float64(heapInUse()-before)/float64(b.N), "B/call")
	runtime.KeepAlive(m)
}

func heapInUse() uint64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return stats.HeapAlloc
}

// BenchmarkApplyBatch measures one accept of entries of 200, where half a million wait.
func BenchmarkApplyBatch(b *testing.B) {
	const batch = 200
	m, random := New(), rand.New(rand.NewPCG(5, 6))
	payload := make([]byte, 1024)
	index := uint64(0)
	entry := func() {
		commands := make([]raftcmd.Command, batch)
		for i := range commands {
			var id raftcmd.ID
			binary.BigEndian.PutUint64(id[8:], random.Uint64())
			commands[i] = raftcmd.Accept{ID: id, Function: "f", Payload: payload}
		}
		index++
		b.StartTimer()
		m.Apply(index, raftcmd.Batch{Commands: commands})
		b.StopTimer()
	}
	b.StopTimer()
	for range 500_000 / batch {
		entry()
	}
	b.ResetTimer()
	b.ReportAllocs()
	for range b.N {
		entry()
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/batch, "ns/call")
}
