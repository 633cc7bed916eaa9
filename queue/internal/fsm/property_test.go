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

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// After every entry of random commands, the following must hold:
//   - the counters are balanced, also after redrives, purges and expiries;
//   - the store holds exactly the state, the payloads of unfinished calls and dead letters,
//     the parts of bodies and uploads, and the retained responses;
//   - no upload outlives its session;
//   - an idempotency key maps to the same call ID until it expires;
//   - a machine loaded from the store behaves like the one that kept running;
//   - applying commands one per entry gives the same result as batching them.
func TestRandomCommandsPreserveInvariants(t *testing.T) {
	testkit.Sequential(t)
	t.Parallel()
	for seed := range uint64(20) {
		entries := 600 // the checks get slower as the state grows, so only a few seeds run long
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
			runRandomEntries(t, seed, entries)
		})
	}
}

func runRandomEntries(t *testing.T, seed uint64, entries int) {
	t.Helper()
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 1)), machine: New(), omitCaller: seed%2 == 1}
	reloaded, single := New(), New()
	stored, singleStored := memStore{}, memStore{}
	now := int64(1_000_000)
	keys := keyModel{}
	for index := uint64(1); index <= uint64(entries); index++ {
		now += int64(g.IntN(1000))
		b := g.randomBatch(now)
		results, changes, ops := g.machine.Apply(index, b)
		stored.applyOps(ops)
		if err := keys.check(g.machine, b, results); err != nil {
			t.Fatalf("seed %d, entry %d: %v", seed, index, err)
		}

		otherResults, otherChanges, otherOps := reloaded.Apply(index, b)
		if !reflect.DeepEqual(results, otherResults) || !reflect.DeepEqual(changes, otherChanges) ||
			!reflect.DeepEqual(ops, otherOps) {
			t.Fatalf("seed %d, entry %d: the reloaded machine differs", seed, index)
		}
		for i, c := range b.Commands {
			r, _, singleOps := single.Apply(index, raftcmd.Batch{NowUnixMs: b.NowUnixMs, Commands: []raftcmd.Command{c}})
			singleStored.applyOps(singleOps)
			if !reflect.DeepEqual(r[0], results[i]) {
				t.Fatalf("seed %d, entry %d, command %d alone: %+v, in its batch %+v", seed, index, i, r[0], results[i])
			}
		}
		if err := checkInvariants(g.machine, stored); err != nil {
			t.Fatalf("seed %d, entry %d: %v", seed, index, err)
		}
		if g.IntN(20) == 0 {
			var records uint64
			_ = g.machine.forEachRecord(func(o Op) error { records += recordHash(o.Bucket, o.Key, o.Value); return nil })
			if records != g.machine.Hash() {
				t.Fatalf("seed %d, entry %d: hash differs from the sum of the record hashes", seed, index)
			}
			reloaded = g.reload(t, seed, index, stored)
		}
	}
	if single.Hash() != g.machine.Hash() || !reflect.DeepEqual(stored, singleStored) {
		t.Fatalf("seed %d: splitting the batches made a difference", seed)
	}
}

// TestAMillionRandomCommands checks the same invariants over as many commands as a busy node sees in minutes,
// but only after randomly chosen entries. With SLIMFAAS_FULL=1 it runs a million commands for each of a
// hundred seeds.
func TestAMillionRandomCommands(t *testing.T) {
	testkit.Sequential(t)
	t.Parallel()
	seeds, commands, checkEvery := uint64(2), 10_000, 100
	if os.Getenv("SLIMFAAS_FULL") != "" {
		seeds, commands, checkEvery = 100, 1_000_000, 3000
	}
	for seed := range seeds {
		t.Run("", func(t *testing.T) {
			t.Parallel()
			runLongSequence(t, seed, commands, checkEvery)
		})
	}
}

// runLongSequence applies the given number of random commands, and checks the invariants and reloads the
// machine about once in checkEvery entries.
func runLongSequence(t *testing.T, seed uint64, commands, checkEvery int) {
	t.Helper()
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 2)), machine: New(), omitCaller: seed%2 == 1}
	reloaded, single := New(), New()
	stored := memStore{}
	now := int64(1_000_000)
	for index := uint64(1); commands > 0; index++ {
		now += int64(g.IntN(1000))
		b := g.randomBatch(now)
		commands -= len(b.Commands)
		results, _, ops := g.machine.Apply(index, b)
		stored.applyOps(ops)
		reloaded.Apply(index, b)
		for i, c := range b.Commands {
			r, _, _ := single.Apply(index, raftcmd.Batch{NowUnixMs: b.NowUnixMs, Commands: []raftcmd.Command{c}})
			if !reflect.DeepEqual(r[0], results[i]) {
				t.Fatalf("seed %d, entry %d, command %d alone: %+v, in its batch %+v", seed, index, i, r[0], results[i])
			}
		}
		if g.IntN(checkEvery) > 0 && commands > 0 {
			continue
		}
		if h := g.machine.Hash(); h != reloaded.Hash() || h != single.Hash() {
			t.Fatalf("seed %d, entry %d: hashes %x, reloaded %x, singly %x", seed, index, h, reloaded.Hash(), single.Hash())
		}
		if err := checkInvariants(g.machine, stored); err != nil {
			t.Fatalf("seed %d, entry %d: %v", seed, index, err)
		}
		reloaded = g.reload(t, seed, index, stored)
	}
}

// reload loads a machine from the store, and checks that it equals the running one.
func (g *generator) reload(t *testing.T, seed, index uint64, stored memStore) *Machine {
	t.Helper()
	loaded, err := Load(index, stored.forEachRecord)
	if err != nil {
		t.Fatal(err)
	}
	if loaded.Hash() != g.machine.Hash() {
		t.Fatalf("seed %d, entry %d: loaded state differs", seed, index)
	}
	if err := loaded.LoadResponseSizes(func(seq uint64) (uint64, error) {
		return uint64(len(stored[BucketPayload][string(numberKey(seq))])), nil
	}); err != nil {
		t.Fatal(err)
	}
	if err := checkUsage(loaded, stored); err != nil {
		t.Fatalf("seed %d, entry %d: loaded: %v", seed, index, err)
	}
	return loaded
}

// keyModel is a simple reference model of idempotency keys. It records every use of each function and key
// pair.
type keyModel map[[2]string][]keyUse

type keyUse struct {
	id     raftcmd.ID
	hash   raftcmd.Hash
	caller raftcmd.Caller
	until  int64
}

func (model keyModel) check(m *Machine, b raftcmd.Batch, results []Result) error {
	for i, c := range b.Commands {
		a, ok := c.(raftcmd.Accept)
		r := results[i]
		if !ok || a.Key == "" || r.Repeated && r.ID == a.ID {
			continue // no key, or a duplicate by ID
		}
		pair := [2]string{a.Function, a.Key}
		uses := slices.DeleteFunc(model[pair], func(u keyUse) bool { return u.until <= m.nowMs })
		request := slices.IndexFunc(uses, func(u keyUse) bool { return u.hash == a.RequestHash })
		caller := slices.ContainsFunc(uses, func(u keyUse) bool { return u.caller == a.Caller })
		switch {
		case request >= 0 && (!r.Repeated || r.ID != uses[request].id):
			return errors.New("a duplicate was not recognized")
		case request >= 0:
		case caller && r.Code != Conflict:
			return errors.New("a caller reused a key for a different request without a conflict")
		case caller:
		case r.Code == OK:
			if r.Repeated {
				return errors.New("a new key was treated as a duplicate")
			}
			uses = append(uses, keyUse{a.ID, a.RequestHash, a.Caller, a.KeyUntilUnixMs})
		case r.Code == Conflict && a.Body != (raftcmd.Body{}): // the upload does not match, so the key stays unused
		case r.Code != Full || a.MaxKeys == 0:
			return errors.New("a new key was refused")
		}
		model[pair] = uses
	}
	return nil
}

// checkUsage recomputes the usage from scratch and compares it with the machine's running totals.
func checkUsage(m *Machine, stored memStore) error {
	var all, external Usage
	functions := map[string]Usage{}
	add := func(function string, isExternal bool, h Usage) {
		plus := func(to *Usage) {
			to.Calls, to.Bytes, to.Keys, to.ResponseBytes = to.Calls+h.Calls, to.Bytes+h.Bytes, to.Keys+h.Keys,
				to.ResponseBytes+h.ResponseBytes
		}
		plus(&all)
		if isExternal {
			plus(&external)
		}
		usage := functions[function]
		plus(&usage)
		functions[function] = usage
	}
	bytesOf := func(c Call) uint64 {
		if c.Body != nil {
			return uint64(c.Size) + c.Body.Size
		}
		return uint64(c.Size)
	}
	for c := range m.Unfinished() {
		add(c.Function, c.External, Usage{Calls: 1, Bytes: bytesOf(c)})
	}
	for c := range m.DeadLetters() {
		add(c.Function, c.External, Usage{Bytes: bytesOf(c)})
	}
	for _, c := range m.calls {
		if x := c.extras; x != nil && x.responseSeq != 0 {
			n := uint64(len(stored[BucketPayload][string(numberKey(x.responseSeq))]))
			add(c.function.name, c.external, Usage{Bytes: n, ResponseBytes: n})
		}
	}
	for _, k := range m.keys {
		name := ""
		if f := m.functionOf(k); f != nil {
			name = f.name
		}
		add(name, k.external, Usage{Keys: 1})
	}
	if all != m.TotalUsage() || external != m.ExternalUsage() {
		return fmt.Errorf("total usage is %+v and external usage %+v, but the machine reports %+v and %+v",
			all, external, m.TotalUsage(), m.ExternalUsage())
	}
	for name := range m.functions {
		if m.UsageOf(name) != functions[name] {
			return fmt.Errorf("usage of %s is %+v, but the machine reports %+v", name, functions[name], m.UsageOf(name))
		}
	}
	return nil
}

// checkInvariants checks that the machine is consistent in itself and with the store.
func checkInvariants(m *Machine, stored memStore) error {
	if err := checkUsage(m, stored); err != nil {
		return err
	}
	gauges := map[string]*Counters{}
	payloads := 0
	hasResponse := func(c Call) bool {
		if c.ResponseSeq == 0 {
			return true
		}
		payloads++
		_, ok := stored[BucketPayload][string(numberKey(c.ResponseSeq))]
		return ok && c.KeepResult
	}
	checkParts := func(seq uint64, parts uint32, size uint64) error {
		bytes := uint64(0)
		for n := range parts {
			value, ok := stored[BucketPayload][string(PartKey(seq, n))]
			if !ok {
				return errors.New("a part is missing from the store")
			}
			bytes += uint64(len(value))
			payloads++
		}
		if bytes != size || parts == 0 {
			return errors.New("parts have the wrong total size")
		}
		return nil
	}
	checkBody := func(c Call) error {
		if c.Body == nil {
			return nil
		}
		return checkParts(c.Body.Seq, c.Body.Parts, c.Body.Size)
	}
	live := map[uint64]bool{}
	for _, s := range m.Sessions() {
		live[s.ID] = !s.Expired
	}
	uploading := uint64(0)
	for _, u := range m.Uploads() {
		if !live[u.Session] {
			return errors.New("an upload outlived its session")
		}
		if err := checkParts(m.uploads[u.ID].seq, u.Parts, u.Bytes); err != nil {
			return err
		}
		uploading += u.Bytes
	}
	if uploads, bytes := m.UploadSizes(); uploads != len(stored[BucketUpload]) || bytes != uploading || bytes > 100 ||
		uploads > 6 {
		return errors.New("uploads are miscounted or exceed their limits")
	}
	seen := uint64(0)
	for c := range m.Unfinished() {
		if c.Seq <= seen {
			return errors.New("unfinished calls are out of order")
		}
		seen = c.Seq
		if !hasResponse(c) || c.ResponseSeq != 0 && c.State != Awaiting {
			return errors.New("retained response of an unfinished call is inconsistent")
		}
		n := gauges[c.Function]
		if n == nil {
			n = &Counters{}
			gauges[c.Function] = n
		}
		n.countTransition(0, c.State)
		if running := c.State == Running || c.State == Awaiting; running != (c.Fence != 0) ||
			(c.State == Running) != (c.Session != 0) {
			return errors.New("fence or session does not match the state")
		}
		if (c.State == Waiting) != (c.NextAttemptUnixMs != 0) {
			return errors.New("next attempt time does not match the state")
		}
		if _, ok := stored[BucketPayload][string(numberKey(c.Seq))]; !ok {
			return errors.New("payload of an unfinished call is missing")
		}
		payloads++
		if err := checkBody(c); err != nil {
			return err
		}
	}
	for c := range m.Finished() {
		if c.Body != nil {
			return errors.New("a succeeded or cancelled call still has its body")
		}
		if !hasResponse(c) || (c.ResponseSeq != 0) != (c.RetainedUntilMs != 0) {
			return errors.New("retained response of a finished call is inconsistent")
		}
	}
	for c := range m.DeadLetters() {
		if !hasResponse(c) {
			return errors.New("retained response of a dead letter is inconsistent")
		}
		if _, ok := stored[BucketPayload][string(numberKey(c.Seq))]; !ok {
			return errors.New("payload of a dead letter is missing")
		}
		payloads++
		if err := checkBody(c); err != nil {
			return err
		}
	}
	if payloads != len(stored[BucketPayload]) {
		return errors.New("payloads are left over")
	}
	for _, n := range m.Counters() {
		if !n.IsBalanced() {
			return errors.New("counters are not balanced: " + n.Function)
		}
		want := cmp.Or(gauges[n.Function], &Counters{})
		if n.Queued != want.Queued || n.Running != want.Running || n.Awaiting != want.Awaiting || n.Waiting != want.Waiting {
			return errors.New("gauges are wrong: " + n.Function)
		}
	}
	unfinished, finished, dead := m.CallCounts()
	if unfinished+finished+dead != len(m.calls)+m.backlog.size || unfinished+finished+dead != len(stored[BucketCall]) {
		return errors.New("lists, index and store do not hold the same calls")
	}
	if len(m.keys) != m.keysByExpiry.Len() || len(m.keys) != len(stored[BucketKey]) {
		return errors.New("key map, expiry heap and store differ")
	}
	liveSessions := map[uint64]bool{}
	for _, s := range m.Sessions() {
		liveSessions[s.ID] = !s.Expired
	}
	for _, l := range m.Locks() {
		if !liveSessions[l.Session] {
			return errors.New("a lock is held by no live session")
		}
	}
	return nil
}

// BenchmarkApply measures one Accept, and reports the memory of a queued call, without its payload, as
// B/call.
func BenchmarkApply(b *testing.B) {
	m := New()
	payload := make([]byte, 1024)
	before := heapInUse()
	b.ReportAllocs()
	b.ResetTimer()
	for i := range b.N {
		var id raftcmd.ID
		binary.BigEndian.PutUint64(id[8:], uint64(i))
		m.Apply(uint64(i+1), raftcmd.Batch{
			Commands: []raftcmd.Command{raftcmd.Accept{ID: id, Function: "f", Payload: payload}},
		})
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

// BenchmarkApplyBatch measures the time per Accept in entries of 200 commands, with half a million calls
// queued.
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
