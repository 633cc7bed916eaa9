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
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// The tables of key-value pairs and of files.
	setsTable  = wire.DataTable_DATA_TABLE_SETS
	filesTable = wire.DataTable_DATA_TABLE_FILES
)

// fixture is an fsm.Machine with this package's Kind and an in-memory store.
type fixture struct {
	t        *testing.T
	machine  *fsm.Machine
	store    [fsm.NumBuckets]map[string][]byte
	nowMs    int64
	maxBytes uint64
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	fx := &fixture{t: t, machine: fsm.New(Kind), nowMs: 1000, maxBytes: 1 << 30}
	for i := range fx.store {
		fx.store[i] = map[string][]byte{}
	}
	return fx
}

func (fx *fixture) state() *State { return fsm.StateOf[*State](fx.machine) }

func (fx *fixture) apply(c *wire.DataCommand) fsm.Result {
	fx.t.Helper()
	c.NowUnixMs = fx.nowMs
	c.MaxBytes = fx.maxBytes
	body, err := proto.Marshal(c)
	if err != nil {
		fx.t.Fatal(err)
	}
	batch := raftcmd.Batch{Commands: []raftcmd.Command{raftcmd.KindCommand{Kind: Kind.Number, Body: body}}}
	results, _, ops := fx.machine.Apply(fx.machine.AppliedIndex()+1, batch)
	for _, op := range ops {
		if op.Value == nil {
			delete(fx.store[op.Bucket], string(op.Key))
		} else {
			fx.store[op.Bucket][string(op.Key)] = op.Value
		}
	}
	return results[0]
}

func (fx *fixture) write(w *wire.DataWrite) fsm.Result {
	fx.t.Helper()
	return fx.apply(&wire.DataCommand{Command: &wire.DataCommand_Write{Write: w}})
}

// putPart stores a part of the upload with the given ID. The upload expires (EndUnixMs) 50 ms later.
func (fx *fixture) putPart(id string, number uint32, size int) fsm.Result {
	fx.t.Helper()
	part := &wire.DataPart{Id: []byte(id), Number: number, Data: make([]byte, size), EndUnixMs: fx.nowMs + 50}
	return fx.apply(&wire.DataCommand{Command: &wire.DataCommand_Part{Part: part}})
}

// removeExpired removes expired items and frees the parts of deleted files, as the leader does when no
// download is in progress.
func (fx *fixture) removeExpired() {
	fx.t.Helper()
	// The value of Expire limits how many items one command removes, so several commands may be needed.
	for fx.apply(&wire.DataCommand{Command: &wire.DataCommand_Expire{Expire: 3}}).HasMore {
	}
	for _, seq := range slices.Collect(fx.state().DeletedFileSeqs) {
		fx.apply(&wire.DataCommand{Command: &wire.DataCommand_Free{Free: seq}})
	}
}

// restart loads the machine from the store.
func (fx *fixture) restart() {
	fx.t.Helper()
	loaded, err := fsm.Load(fx.machine.AppliedIndex(), func(yield func(fsm.Op) error) error {
		for b, pairs := range fx.store {
			for _, key := range slices.Sorted(maps.Keys(pairs)) {
				// Payloads stay in the store and are not loaded into the machine.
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
		fx.t.Fatal(err)
	}
	if got, want := loaded.Hash(), fx.machine.Hash(); got != want {
		fx.t.Fatalf("hash of the loaded state = %x, want %x", got, want)
	}
	loadedState := fsm.StateOf[*State](loaded)
	if got, want := loadedState.totals, fx.state().totals; got != want {
		fx.t.Fatalf("totals of the loaded state = %+v, want %+v", got, want)
	}
	if got, want := loadedState.usedBytes, fx.state().usedBytes; got != want {
		fx.t.Fatalf("usedBytes of the loaded state = %d, want %d", got, want)
	}
	fx.machine = loaded
}

// readValue returns the content and the metadata of the value with the given ID.
func (fx *fixture) readValue(id string) (content string, it Item) {
	// "" is the namespace.
	it, _ = fx.state().Get(setsTable, Key("", id), fx.nowMs)
	// Seq is the sequence number under which the content is stored as a payload. It is 0 for empty and
	// numeric values, whose content is in Inline.
	if it.Seq == 0 {
		return it.Inline, it
	}
	return string(fx.store[fsm.BucketPayload][seqKey(it.Seq)]), it
}

func (fx *fixture) wantCode(description string, got fsm.Result, code fsm.Code) fsm.Result {
	fx.t.Helper()
	if got.Code != code {
		fx.t.Fatalf("%s: %+v, want the code %d", description, got, code)
	}
	return got
}

// putWrite returns a write that stores body under id. An expiresAtMs of 0 means that it never expires.
func putWrite(t wire.DataTable, id string, body []byte, expiresAtMs int64) *wire.DataWrite {
	return &wire.DataWrite{Table: t, Id: id, EndUnixMs: expiresAtMs, Change: &wire.DataWrite_Body{Body: body}}
}

func completeUploadWrite(id, uploadID string, size uint64) *wire.DataWrite {
	parts := &wire.DataUpload{Id: []byte(uploadID), Size: size}
	return &wire.DataWrite{Table: filesTable, Id: id, Change: &wire.DataWrite_Upload{Upload: parts}}
}

// modelValue is the expected state of a value. An etag of 0 means that it does not exist.
type modelValue struct {
	content     string
	etag        uint64
	expiresAtMs int64
}

// applyWrite returns the expected value after w, and the expected result code. If w stores a value, its etag
// is the placeholder 1, which the caller multiplies by the ETag that the machine has issued.
func (m modelValue) applyWrite(w *wire.DataWrite) (modelValue, fsm.Code) {
	if w.GetIfMatch() != nil && (m.etag == 0 || w.GetIfMatch().GetTags()[0] != m.etag) ||
		w.GetIfNoneMatch() != nil && m.etag != 0 {
		return m, fsm.Stale
	}
	switch change := w.GetChange().(type) {
	case *wire.DataWrite_Body:
		return modelValue{content: string(change.Body), etag: 1, expiresAtMs: w.GetEndUnixMs()}, fsm.OK
	case *wire.DataWrite_Add:
		number, err := strconv.Atoi(m.content)
		if err != nil && m.etag != 0 {
			return m, fsm.Conflict
		}
		if w.GetEndUnixMs() != 0 {
			m.expiresAtMs = w.GetEndUnixMs()
		}
		return modelValue{content: strconv.Itoa(number + 1), etag: 1, expiresAtMs: m.expiresAtMs}, fsm.OK
	}
	return modelValue{}, fsm.OK
}

// Random writes, mixed with cleanups and restarts, must match a model. After everything has expired, the
// store must be empty.
func TestRandomWritesMatchModel(t *testing.T) {
	t.Parallel()
	random, fx := rand.New(rand.NewPCG(3, 4)), newFixture(t)
	model := map[string]modelValue{}
	highestETag := uint64(0)
	for step := range 5000 {
		fx.nowMs += random.Int64N(3)
		id := fmt.Sprint("id-", random.IntN(20))
		oldValue := model[id]
		if oldValue.expiresAtMs != 0 && oldValue.expiresAtMs <= fx.nowMs {
			oldValue = modelValue{}
		}
		bodies := []string{"", "41", "text", "1-1", fmt.Sprintf("%0200d text", step)}
		w := putWrite(setsTable, id, []byte(bodies[random.IntN(len(bodies))]),
			random.Int64N(2)*(fx.nowMs+1+random.Int64N(40)))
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
		newValue, code := oldValue.applyWrite(w)
		if result := fx.wantCode(fmt.Sprint(step, w, oldValue), fx.write(w), code); code == fsm.OK {
			if result.IssuedID <= highestETag {
				t.Fatalf("step %d: ETag = %d, want more than %d", step, result.IssuedID, highestETag)
			}
			highestETag = result.IssuedID
			newValue.etag *= highestETag
		}
		model[id] = newValue
		switch random.IntN(100) {
		case 0:
			fx.restart()
		case 1, 2:
			fx.removeExpired()
		}
		content, it := fx.readValue(id)
		if got := (modelValue{content, it.ETag, it.ExpiresAtMs}); got != newValue {
			t.Fatalf("step %d: value after %v = %+v, want %+v", step, w, got, newValue)
		}
	}
	for id := range model {
		fx.write(putWrite(setsTable, id, []byte("last"), fx.nowMs+1))
	}
	fx.nowMs++
	fx.removeExpired()
	fx.wantEmpty()
}

func (fx *fixture) wantEmpty() {
	fx.t.Helper()
	fx.restart()
	if n := len(fx.store[fsm.BucketKindRecords]); n > 0 {
		fx.t.Errorf("%d records are left, want 0", n)
	}
	if n := len(fx.store[fsm.BucketPayload]); n > 0 {
		fx.t.Errorf("%d payloads are left, want 0", n)
	}
	if got := fx.state().UsedBytes(); got > 0 {
		fx.t.Errorf("UsedBytes() = %d, want 0", got)
	}
}

func TestIdempotencyKeyDeduplicatesUntilExpiry(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	// increment adds 1 to a counter, under an idempotency key that expires in 10 ms. key and request stand in
	// for the hashes of that key and of the HTTP request.
	increment := func(key, request string) fsm.Result {
		return fx.write(&wire.DataWrite{
			Table:  setsTable,
			Id:     "n",
			Change: &wire.DataWrite_Add{Add: 1},
			Key: &wire.DataKey{
				Digest:    []byte(key),
				Request:   []byte(request),
				EndUnixMs: fx.nowMs + 10,
				MaxKeys:   2,
			},
		})
	}
	first := fx.wantCode("first write", increment("a", "1"), fsm.OK)
	fx.wantCode("another key", increment("b", "1"), fsm.OK)
	fx.restart()
	// The Detail of an increment is the counter's new value.
	duplicate := increment("a", "1")
	if !duplicate.IsDuplicate {
		t.Errorf("result of the repeated write = %+v, want a duplicate", duplicate)
	}
	if duplicate.Detail != "1" {
		t.Errorf("the repeated write returns the counter %q, want 1", duplicate.Detail)
	}
	if duplicate.IssuedID != first.IssuedID {
		t.Errorf("ETag of the repeated write = %d, want that of the first, %d", duplicate.IssuedID, first.IssuedID)
	}
	fx.wantCode("same key with a different request", increment("a", "2"), fsm.Invalid)
	fx.wantCode("a third key exceeds the key limit", increment("c", "1"), fsm.Full)
	if content, _ := fx.readValue("n"); content != "2" {
		t.Errorf("counter after the refused writes = %q, want 2", content)
	}
	if got := fx.state().UsedBytes(); got != minChargedBytes {
		t.Errorf("UsedBytes() = %d, want %d", got, minChargedBytes)
	}
	fx.nowMs += 10
	if afterExpiry := increment("a", "2"); afterExpiry.Detail != "3" {
		t.Errorf("result after the key expired = %+v, want the counter at 3", afterExpiry)
	}
	fx.removeExpired()
	fx.wantCode("a third key after cleanup", increment("c", "1"), fsm.OK)
}

func TestStorageQuota(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	// Each item counts as at least minChargedBytes against the quota.
	fx.maxBytes = 3 * minChargedBytes
	fx.wantCode("one byte", fx.write(putWrite(setsTable, "a", []byte("x"), 0)), fsm.OK)
	fx.wantCode("the rest of the quota",
		fx.write(putWrite(filesTable, "b", make([]byte, 2*minChargedBytes), fx.nowMs+5)), fsm.OK)
	fx.wantCode("an empty value", fx.write(putWrite(setsTable, "c", nil, 0)), fsm.Full)
	fx.wantCode("a counter", fx.write(&wire.DataWrite{Table: setsTable, Id: "c", Change: &wire.DataWrite_Add{}}), fsm.Full)
	fx.wantCode("a part", fx.putPart("u", 0, 1), fsm.Full)
	fx.wantCode("a value that grows", fx.write(putWrite(setsTable, "a", make([]byte, minChargedBytes+1), 0)), fsm.Full)
	// Lower the quota below what is already stored.
	fx.maxBytes = 0
	fx.wantCode("a value that does not grow",
		fx.write(putWrite(setsTable, "a", bytes.Repeat([]byte("y"), minChargedBytes), 0)), fsm.OK)
	at, ok := fx.state().NextReclaimTime()
	if !ok {
		t.Fatal("NextReclaimTime() finds nothing, want the expiry of file b")
	}
	if want := fx.nowMs + 5; at != want {
		t.Errorf("NextReclaimTime() = %d, want %d", at, want)
	}
}

func TestFileUploadIsAtomic(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	// The arguments of putPart are the upload's ID, the part's number and its size.
	fx.wantCode("a part without a first one", fx.putPart("u", 1, 1), fsm.Conflict)
	fx.wantCode("the first part", fx.putPart("u", 0, wire.PartSize), fsm.OK)
	fx.wantCode("the first part again", fx.putPart("u", 0, wire.PartSize), fsm.OK)
	fx.wantCode("a skipped part", fx.putPart("u", 2, 1), fsm.Conflict)
	fx.restart()
	fx.wantCode("the last part", fx.putPart("u", 1, 7), fsm.OK)
	fx.wantCode("a part after the last", fx.putPart("u", 2, 7), fsm.Conflict)
	fx.wantCode("completing with the wrong size", fx.write(completeUploadWrite("f", "u", wire.PartSize)), fsm.NotFound)
	// The namespace, the prefix and the ID to start after are all empty.
	for id := range fx.state().List(filesTable, "", "", "", fx.nowMs) {
		t.Errorf("%s is listed before its upload is complete", id)
	}
	fx.wantCode("completing the upload", fx.write(completeUploadWrite("f", "u", wire.PartSize+7)), fsm.OK)
	fx.wantCode("completing it twice", fx.write(completeUploadWrite("g", "u", wire.PartSize+7)), fsm.NotFound)

	fx.wantCode("an abandoned upload", fx.putPart("left", 0, wire.PartSize), fsm.OK)
	fx.wantCode("replacing the file", fx.write(putWrite(filesTable, "f", []byte("new"), fx.nowMs+50)), fsm.OK)
	// The replaced file's two parts remain until they are freed. The abandoned upload and the new file have
	// one payload each.
	if n := len(fx.store[fsm.BucketPayload]); n != 4 {
		t.Errorf("%d payloads are stored, want 4: the old file has to stay for its readers", n)
	}
	const wantBytes = 2*wire.PartSize + 7 + minChargedBytes
	if got := fx.state().UsedBytes(); got != wantBytes {
		t.Errorf("UsedBytes() = %d, want %d, including the old file", got, wantBytes)
	}
	fx.restart()
	fx.nowMs += 50
	fx.removeExpired()
	fx.wantEmpty()
}

func TestListIsScopedToNamespace(t *testing.T) {
	t.Parallel()
	fx := newFixture(t)
	for _, namespace := range []string{"", "a", "ab"} {
		// "b1" never expires, "outdated" expires now, and the others expire later, in this order.
		for expiryMultiplier, id := range []string{"b1", "outdated", "a", "b2", "c"} {
			w := putWrite(setsTable, id, nil, int64(expiryMultiplier)*fx.nowMs)
			w.Namespace = namespace
			fx.write(w)
		}
	}
	for _, c := range []struct{ prefix, after, want string }{
		{"", "", "[a b1 b2 c]"}, {"b", "", "[b1 b2]"}, {"b", "b1", "[b2]"}, {"b", "a", "[b1 b2]"}, {"", "b", "[b1 b2 c]"},
		{"b", "c", "[]"}, {"o", "", "[]"}, {"a", "", "[a]"},
	} {
		for _, namespace := range []string{"", "a", "ab"} {
			var ids []string
			for id := range fx.state().List(setsTable, namespace, c.prefix, c.after, fx.nowMs) {
				ids = append(ids, id)
			}
			if got := fmt.Sprint(ids); got != c.want {
				t.Errorf("List(namespace %q, prefix %q, after %q) = %s, want %s",
					namespace, c.prefix, c.after, got, c.want)
			}
		}
	}
	// The fields are table, namespace, ID, size and expiry time.
	want := []ExpiringItem{
		{setsTable, "", "a", 0, 2000}, {setsTable, "a", "a", 0, 2000}, {setsTable, "ab", "a", 0, 2000},
		{setsTable, "", "b2", 0, 3000},
	}
	if got := fx.state().ExpiringSoon(4, fx.nowMs); !slices.Equal(got, want) {
		t.Errorf("ExpiringSoon(4) = %v, want %v", got, want)
	}
}
