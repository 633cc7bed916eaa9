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

// TestRandomCommandsPreserveInvariants applies Raft log entries made of random commands. After each entry,
// the following must hold:
//   - the counters are balanced (every accepted or requeued call is counted in exactly one state), also after dead
//     letters are requeued, purged or expired;
//   - the store (the persisted form of the Machine) holds the machine's records, the payloads of unfinished
//     calls and dead letters, the parts of large bodies, the retained responses, and nothing else;
//   - no upload (a large body that arrives in parts before its call is accepted) outlives the session of the
//     client that sends it;
//   - an idempotency key maps to the same call ID until it expires;
//   - a machine loaded from the store behaves like the one that kept running;
//   - applying commands one per entry gives the same result as batching them.
func TestRandomCommandsPreserveInvariants(t *testing.T) {
	testkit.SkipUnderRace(t)
	t.Parallel()
	seeds := uint64(20)
	if testing.Short() {
		seeds = 6
	}
	for seed := range seeds {
		entryCount := 600 // the checks get slower as the state grows, so only a few seeds run long
		switch {
		case testing.Short():
			entryCount = 200
		case seed < 4 && os.Getenv("SLIMFAAS_FULL") != "":
			entryCount = 1500
		case seed < 4:
			entryCount = 1000
		}
		t.Run("", func(t *testing.T) {
			t.Parallel()
			runRandomEntries(t, seed, entryCount)
		})
	}
}

func runRandomEntries(t *testing.T, seed uint64, entryCount int) {
	t.Helper()
	// With omitCaller, Accept commands carry no caller, like those of older releases.
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 1)), machine: New(), omitCaller: seed%2 == 1}
	reloaded, unbatched := New(), New()
	store, unbatchedStore := memStore{}, memStore{}
	now := int64(1_000_000)
	keys := keyModel{}
	for index := uint64(1); index <= uint64(entryCount); index++ {
		now += int64(g.IntN(1000))
		b := g.randomBatch(now)
		// Apply returns one result per command, the change notifications for watchers, and the writes to the
		// store.
		results, changes, ops := g.machine.Apply(index, b)
		store.applyOps(ops)
		if err := keys.check(g.machine, b, results); err != nil {
			t.Fatalf("seed %d, entry %d: %v", seed, index, err)
		}

		reloadedResults, reloadedChanges, reloadedOps := reloaded.Apply(index, b)
		if !reflect.DeepEqual(results, reloadedResults) {
			t.Fatalf("seed %d, entry %d: results of the reloaded machine = %+v, want %+v",
				seed, index, reloadedResults, results)
		}
		if !reflect.DeepEqual(changes, reloadedChanges) {
			t.Fatalf("seed %d, entry %d: changes of the reloaded machine = %+v, want %+v",
				seed, index, reloadedChanges, changes)
		}
		if !reflect.DeepEqual(ops, reloadedOps) {
			t.Fatalf("seed %d, entry %d: writes of the reloaded machine = %+v, want %+v", seed, index, reloadedOps, ops)
		}
		for i, c := range b.Commands {
			r, _, unbatchedOps := unbatched.Apply(index, raftcmd.Batch{NowUnixMs: b.NowUnixMs, Commands: []raftcmd.Command{c}})
			unbatchedStore.applyOps(unbatchedOps)
			if !reflect.DeepEqual(r[0], results[i]) {
				t.Fatalf("seed %d, entry %d: result of command %d alone = %+v, want %+v as in its batch",
					seed, index, i, r[0], results[i])
			}
		}
		if err := checkInvariants(g.machine, store); err != nil {
			t.Fatalf("seed %d, entry %d: %v", seed, index, err)
		}
		if g.IntN(20) == 0 {
			var recordHashSum uint64
			_ = g.machine.forEachRecord(func(o Op) error {
				if o.Bucket != BucketCallAttributes { // like payloads, they are hashed into the metadata record
					recordHashSum += recordHash(o.Bucket, o.Key, o.Value)
				}
				return nil
			})
			if recordHashSum != g.machine.Hash() {
				t.Fatalf("seed %d, entry %d: Hash() = %x, want the sum of the record hashes, %x",
					seed, index, g.machine.Hash(), recordHashSum)
			}
			reloaded = g.reload(t, seed, index, store)
		}
	}
	if got, want := unbatched.Hash(), g.machine.Hash(); got != want {
		t.Fatalf("seed %d: hash of the unbatched machine = %x, want %x", seed, got, want)
	}
	if !reflect.DeepEqual(store, unbatchedStore) {
		t.Fatalf("seed %d: splitting the batches changed the stored records", seed)
	}
}

// TestAMillionRandomCommands checks the same invariants over as many commands as a busy node sees in minutes,
// but only after randomly chosen entries. With SLIMFAAS_FULL=1 it runs a million commands for each of a
// hundred seeds.
func TestAMillionRandomCommands(t *testing.T) {
	testkit.SkipIfShort(t)
	testkit.SkipUnderRace(t)
	t.Parallel()
	seeds, commands, entriesPerCheck := uint64(2), 10_000, 100
	if os.Getenv("SLIMFAAS_FULL") != "" {
		seeds = 100
		commands = 1_000_000
		entriesPerCheck = 3000
	}
	for seed := range seeds {
		t.Run("", func(t *testing.T) {
			t.Parallel()
			runLongSequence(t, seed, commands, entriesPerCheck)
		})
	}
}

// runLongSequence applies the given number of random commands, and checks the invariants and reloads the
// machine about once in entriesPerCheck entries.
func runLongSequence(t *testing.T, seed uint64, commands, entriesPerCheck int) {
	t.Helper()
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 2)), machine: New(), omitCaller: seed%2 == 1}
	reloaded, unbatched := New(), New()
	store := memStore{}
	now := int64(1_000_000)
	for index := uint64(1); commands > 0; index++ {
		now += int64(g.IntN(1000))
		b := g.randomBatch(now)
		commands -= len(b.Commands)
		results, _, ops := g.machine.Apply(index, b)
		store.applyOps(ops)
		reloaded.Apply(index, b)
		for i, c := range b.Commands {
			r, _, _ := unbatched.Apply(index, raftcmd.Batch{NowUnixMs: b.NowUnixMs, Commands: []raftcmd.Command{c}})
			if !reflect.DeepEqual(r[0], results[i]) {
				t.Fatalf("seed %d, entry %d: result of command %d alone = %+v, want %+v as in its batch",
					seed, index, i, r[0], results[i])
			}
		}
		if g.IntN(entriesPerCheck) > 0 && commands > 0 {
			continue
		}
		wantHash := g.machine.Hash()
		if got := reloaded.Hash(); got != wantHash {
			t.Fatalf("seed %d, entry %d: hash of the reloaded machine = %x, want %x", seed, index, got, wantHash)
		}
		if got := unbatched.Hash(); got != wantHash {
			t.Fatalf("seed %d, entry %d: hash of the unbatched machine = %x, want %x", seed, index, got, wantHash)
		}
		if err := checkInvariants(g.machine, store); err != nil {
			t.Fatalf("seed %d, entry %d: %v", seed, index, err)
		}
		reloaded = g.reload(t, seed, index, store)
	}
}

// reload loads a machine from the store, and checks that it equals the running one.
func (g *generator) reload(t *testing.T, seed, index uint64, store memStore) *Machine {
	t.Helper()
	loaded, err := Load(index, store.forEachRecord)
	if err != nil {
		t.Fatal(err)
	}
	if loaded.Hash() != g.machine.Hash() {
		t.Fatalf("seed %d, entry %d: hash of the loaded state = %x, want %x", seed, index, loaded.Hash(), g.machine.Hash())
	}
	if err := loaded.LoadResponseSizes(func(seq uint64) (uint64, error) {
		return uint64(len(store[BucketPayload][string(numberKey(seq))])), nil
	}); err != nil {
		t.Fatal(err)
	}
	if err := checkUsage(loaded, store); err != nil {
		t.Fatalf("seed %d, entry %d: loaded: %v", seed, index, err)
	}
	return loaded
}

// keyModel is a simple reference model of idempotency keys. It records every use of each function and key
// pair.
type keyModel map[[2]string][]keyUse

type keyUse struct {
	id          raftcmd.ID
	hash        raftcmd.Hash
	caller      raftcmd.Caller
	expiresAtMs int64
}

// check returns an error if the results of the batch's Accept commands contradict the model, and adds the new
// uses of keys to it.
func (model keyModel) check(m *Machine, b raftcmd.Batch, results []Result) error {
	for i, c := range b.Commands {
		a, ok := c.(raftcmd.Accept)
		r := results[i]
		if !ok || a.Key == "" || r.IsDuplicate && r.ID == a.ID {
			continue // no key, or a duplicate by ID
		}
		pair := [2]string{a.Function, a.Key}
		uses := slices.DeleteFunc(model[pair], func(u keyUse) bool { return u.expiresAtMs <= m.nowMs })
		sameRequestIndex := slices.IndexFunc(uses, func(u keyUse) bool { return u.hash == a.RequestHash })
		usedBySameCaller := slices.ContainsFunc(uses, func(u keyUse) bool { return u.caller == a.Caller })
		switch {
		case sameRequestIndex >= 0 && !r.IsDuplicate:
			return fmt.Errorf("result of a repeated request = %+v, want a duplicate", r)
		case sameRequestIndex >= 0 && r.ID != uses[sameRequestIndex].id:
			return fmt.Errorf("ID of a repeated request = %s, want %s", r.ID, uses[sameRequestIndex].id)
		case sameRequestIndex >= 0:
		case usedBySameCaller && r.Code != Conflict:
			return errors.New("a caller reused a key for a different request without a conflict")
		case usedBySameCaller:
		case r.Code == OK:
			if r.IsDuplicate {
				return errors.New("a new key was treated as a duplicate")
			}
			uses = append(uses, keyUse{a.ID, a.RequestHash, a.Caller, a.KeyExpiresUnixMs})
		case r.Code == Conflict && a.Body != (raftcmd.Body{}): // the upload does not match, so the key stays unused
		case r.Code != Full:
			return fmt.Errorf("result for a new key = %+v, want code OK or Full", r)
		case a.MaxKeys == 0:
			return errors.New("a new key was refused as Full although keys are not limited")
		}
		model[pair] = uses
	}
	return nil
}

// checkUsage recomputes the usage (the stored calls, bytes and idempotency keys) from scratch and compares it
// with the machine's running totals: overall, for external callers, and per function.
func checkUsage(m *Machine, store memStore) error {
	var total, external Usage
	functions := map[string]Usage{}
	add := func(function string, isExternal bool, delta Usage) {
		addTo := func(sum *Usage) {
			sum.Calls = sum.Calls + delta.Calls
			sum.Bytes = sum.Bytes + delta.Bytes
			sum.Keys = sum.Keys + delta.Keys
			sum.ResponseBytes = sum.ResponseBytes + delta.ResponseBytes
		}
		addTo(&total)
		if isExternal {
			addTo(&external)
		}
		usage := functions[function]
		addTo(&usage)
		functions[function] = usage
	}
	bytesOf := func(c Call) uint64 {
		if c.Body != nil {
			return uint64(c.PayloadSize) + c.Body.Size
		}
		return uint64(c.PayloadSize)
	}
	for c := range m.UnfinishedCalls() {
		add(c.Function, c.External, Usage{Calls: 1, Bytes: bytesOf(c)})
	}
	for c := range m.DeadLetters() {
		add(c.Function, c.External, Usage{Bytes: bytesOf(c)})
	}
	// The backlog holds the calls that have not changed since they were accepted, so none of them has a
	// response.
	for _, c := range m.callsOutsideBacklog {
		if x := c.extras; x != nil && x.responseSeq != 0 {
			n := uint64(len(store[BucketPayload][string(numberKey(x.responseSeq))]))
			add(c.function.name, c.isExternal, Usage{Bytes: n, ResponseBytes: n})
		}
	}
	for _, k := range m.idempotencyKeys {
		name := ""
		if f := m.functionOf(k); f != nil {
			name = f.name
		}
		add(name, k.isExternal, Usage{Keys: 1})
	}
	if got := m.TotalUsage(); got != total {
		return fmt.Errorf("total usage = %+v, want %+v", got, total)
	}
	if got := m.ExternalUsage(); got != external {
		return fmt.Errorf("external usage = %+v, want %+v", got, external)
	}
	for name := range m.functions {
		if m.UsageOf(name) != functions[name] {
			return fmt.Errorf("usage of %s = %+v, want %+v", name, m.UsageOf(name), functions[name])
		}
	}
	return nil
}

// checkInvariants checks that the machine is consistent in itself and with the store.
func checkInvariants(m *Machine, store memStore) error {
	if err := checkOrderingKeys(m); err != nil {
		return err
	}
	if err := checkUsage(m, store); err != nil {
		return err
	}
	// gauges holds, by function, a fresh count of the unfinished calls in each state, to compare with the
	// machine's counters.
	gauges := map[string]*Counters{}
	payloadCount := 0
	checkResponse := func(c Call) error {
		if c.ResponseSeq == 0 {
			return nil
		}
		payloadCount++
		if _, ok := store[BucketPayload][string(numberKey(c.ResponseSeq))]; !ok {
			return fmt.Errorf("the response of %+v is missing from the store", c)
		}
		if !c.RetainResponse {
			return fmt.Errorf("the response of %+v is retained although its caller did not ask for it", c)
		}
		return nil
	}
	checkParts := func(seq uint64, parts uint32, size uint64) error {
		bytes := uint64(0)
		for n := range parts {
			value, ok := store[BucketPayload][string(PartKey(seq, n))]
			if !ok {
				return errors.New("a part is missing from the store")
			}
			bytes += uint64(len(value))
			payloadCount++
		}
		if bytes != size {
			return fmt.Errorf("the parts of body %d have %d bytes, want %d", seq, bytes, size)
		}
		if parts == 0 {
			return fmt.Errorf("body %d has no parts, want at least one", seq)
		}
		return nil
	}
	checkBody := func(c Call) error {
		if c.Body == nil {
			return nil
		}
		return checkParts(c.Body.Seq, c.Body.Parts, c.Body.Size)
	}
	isSessionLive := map[uint64]bool{}
	for _, s := range m.Sessions() {
		isSessionLive[s.ID] = !s.Expired
	}
	uploadBytes := uint64(0)
	for _, u := range m.Uploads() {
		if !isSessionLive[u.Session] {
			return errors.New("an upload outlived its session")
		}
		if err := checkParts(m.uploads[u.ID].seq, u.Parts, u.Bytes); err != nil {
			return err
		}
		uploadBytes += u.Bytes
	}
	uploads, bytes := m.UploadSizes()
	if want := len(store[BucketUpload]); uploads != want {
		return fmt.Errorf("the machine counts %d uploads, want %d as in the store", uploads, want)
	}
	if bytes != uploadBytes {
		return fmt.Errorf("the machine counts %d bytes of uploads, want %d", bytes, uploadBytes)
	}
	// 100 bytes and 6 uploads are the limits that the generator puts into its commands.
	if bytes > 100 {
		return fmt.Errorf("uploads take %d bytes, want at most 100", bytes)
	}
	if uploads > 6 {
		return fmt.Errorf("there are %d uploads, want at most 6", uploads)
	}
	lastSeq := uint64(0)
	for c := range m.UnfinishedCalls() {
		if c.Seq <= lastSeq {
			return errors.New("unfinished calls are out of order")
		}
		lastSeq = c.Seq
		if err := checkResponse(c); err != nil {
			return err
		}
		if c.ResponseSeq != 0 && c.State != AwaitingCallback {
			return fmt.Errorf("unfinished call = %+v, want a response only while it awaits a callback", c)
		}
		n := gauges[c.Function]
		if n == nil {
			n = &Counters{}
			gauges[c.Function] = n
		}
		// A previous state of 0 counts the call as new.
		n.countTransition(0, c.State)
		// Only a call with an attempt in progress has a fencing token.
		if running := c.State == Running || c.State == AwaitingCallback; running != (c.Fence != 0) {
			return fmt.Errorf("call = %+v, want a fence exactly while an attempt is in progress", c)
		}
		if (c.State == Running) != (c.Session != 0) {
			return fmt.Errorf("call = %+v, want a session exactly while it is running", c)
		}
		if (c.State == Delayed) != (c.NextAttemptUnixMs != 0) {
			return fmt.Errorf("call = %+v, want a next attempt time exactly while it is delayed", c)
		}
		if _, ok := store[BucketPayload][string(numberKey(c.Seq))]; !ok {
			return errors.New("payload of an unfinished call is missing")
		}
		payloadCount++
		if err := checkBody(c); err != nil {
			return err
		}
	}
	for c := range m.Finished() {
		if c.Body != nil {
			return errors.New("a succeeded or cancelled call still has its body")
		}
		if err := checkResponse(c); err != nil {
			return err
		}
		if (c.ResponseSeq != 0) != (c.ResponseExpiresUnixMs != 0) {
			return fmt.Errorf("finished call = %+v, want both a response and its expiry time, or neither", c)
		}
	}
	for c := range m.DeadLetters() {
		if err := checkResponse(c); err != nil {
			return err
		}
		if _, ok := store[BucketPayload][string(numberKey(c.Seq))]; !ok {
			return errors.New("payload of a dead letter is missing")
		}
		payloadCount++
		if err := checkBody(c); err != nil {
			return err
		}
	}
	if payloadCount != len(store[BucketPayload]) {
		return fmt.Errorf("the store holds %d payloads, want %d", len(store[BucketPayload]), payloadCount)
	}
	for _, n := range m.Counters() {
		if !n.IsBalanced() {
			return errors.New("counters are not balanced: " + n.Function)
		}
		counted := cmp.Or(gauges[n.Function], &Counters{})
		got := [4]uint64{n.Queued, n.Running, n.Awaiting, n.Waiting}
		if want := [4]uint64{counted.Queued, counted.Running, counted.Awaiting, counted.Waiting}; got != want {
			return fmt.Errorf("queued, running, awaiting and waiting calls of %s = %v, want %v", n.Function, got, want)
		}
	}
	unfinished, finished, dead := m.CallCounts()
	callCount := unfinished + finished + dead
	if n := len(m.callsOutsideBacklog) + m.backlog.callCount; n != callCount {
		return fmt.Errorf("the index holds %d calls, want %d as in the lists", n, callCount)
	}
	if n := len(store[BucketCall]); n != callCount {
		return fmt.Errorf("the store holds %d calls, want %d as in the lists", n, callCount)
	}
	if n := m.keysByExpiry.Len(); n != len(m.idempotencyKeys) {
		return fmt.Errorf("the expiry heap holds %d idempotency keys, want %d", n, len(m.idempotencyKeys))
	}
	if n := len(store[BucketIdempotencyKey]); n != len(m.idempotencyKeys) {
		return fmt.Errorf("the store holds %d idempotency keys, want %d", n, len(m.idempotencyKeys))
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
	heapBefore := heapInUse()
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
	b.ReportMetric(float64(heapInUse()-heapBefore)/float64(b.N), "B/call")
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
	const batchSize = 200
	m, random := New(), rand.New(rand.NewPCG(5, 6))
	payload := make([]byte, 1024)
	index := uint64(0)
	applyEntry := func() {
		commands := make([]raftcmd.Command, batchSize)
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
	for range 500_000 / batchSize {
		applyEntry()
	}
	b.ResetTimer()
	b.ReportAllocs()
	for range b.N {
		applyEntry()
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/batchSize, "ns/call")
}
