package data

import (
	"slices"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Values of fsm.Result.Detail for rejected writes. A failed counter operation has the code fsm.Conflict and
// the error message of SlimFaas for .NET instead.
const (
	DetailQuotaExceeded    = "data takes as many bytes as it may"                // fsm.Full
	DetailTooManyKeys      = "as many idempotency keys are remembered as may be" // fsm.Full
	DetailKeyReused        = "the idempotency key was used for another request"  // fsm.Invalid
	DetailUploadIncomplete = "the parts of the file are not all there"           // fsm.NotFound
)

// applyWrite executes a write unless its idempotency key marks it as a duplicate. In the result, Index is the
// ETag and Detail is the item's ID or the counter's new value. A failed precondition yields fsm.Stale with
// the current ETag.
func (a applier) applyWrite(w *wire.DataWrite) fsm.Result {
	t := table(w.GetTable())
	if t < tableSets || t > tableFiles || w.GetChange() == nil {
		return fsm.Result{Code: fsm.Invalid, Detail: "the write names no table or no change"}
	}
	key := w.GetKey()
	keyItem, keyExists := a.getItem(tableIdempotencyKeys, string(key.GetDigest()))
	switch {
	case key == nil:
		return a.executeWrite(t, w)
	case keyExists && !keyItem.IsExpired(a.nowMs):
		return replayResult(&keyItem, key)
	case !keyExists && key.GetMaxKeys() > 0 && a.totals[tableIdempotencyKeys].count >= key.GetMaxKeys():
		return fsm.Result{Code: fsm.Full, Detail: DetailTooManyKeys}
	}
	result := a.executeWrite(t, w)
	if result.Code == fsm.OK { // a rejected write has no effect, so it may be retried with the same key
		if keyExists {
			a.dropItem(tableIdempotencyKeys, &keyItem)
		}
		a.addItem(tableIdempotencyKeys, &Item{
			Key: string(key.GetDigest()), ETag: a.entry.NextSeq(), ExpiresAtMs: key.GetEndUnixMs(),
			Inline: string(key.GetRequest()) + strconv.FormatUint(result.Index, 10) + " " + result.Detail,
		})
	}
	return result
}

// replayResult returns the saved result of the earlier write with the same idempotency key, or an error if
// the requests differ.
func replayResult(keyItem *Item, key *wire.DataKey) fsm.Result {
	outcome, same := strings.CutPrefix(keyItem.Inline, string(key.GetRequest()))
	if !same {
		return fsm.Result{Code: fsm.Invalid, Detail: DetailKeyReused}
	}
	number, detail, _ := strings.Cut(outcome, " ")
	etag, _ := strconv.ParseUint(number, 10, 64)
	return fsm.Result{Repeated: true, Index: etag, Detail: detail}
}

// Matches reports whether etag matches the tags of an If-Match or If-None-Match condition. An ETag of 0 means
// that the item does not exist, and never matches.
func Matches(tags *wire.DataTags, etag uint64) bool {
	return etag != 0 && (tags.GetAny() || slices.Contains(tags.GetTags(), etag))
}

// executeWrite executes a write that is not a duplicate.
func (a applier) executeWrite(t table, w *wire.DataWrite) fsm.Result {
	key := Key(w.GetNamespace(), w.GetId())
	old, exists := a.getItem(t, key)
	live := old
	if old.IsExpired(a.nowMs) {
		live = Item{}
	}
	if w.GetIfMatch() != nil && !Matches(w.GetIfMatch(), live.ETag) || Matches(w.GetIfNoneMatch(), live.ETag) {
		return fsm.Result{Code: fsm.Stale, Index: live.ETag}
	}
	it, detail, rejection := a.prepareItem(t, w, &live)
	switch {
	case rejection != nil:
		return *rejection
	case it != nil && w.GetUpload() == nil && !a.hasCapacity(t, key, it.Size, a.maxBytes):
		return fsm.Result{Code: fsm.Full, Detail: DetailQuotaExceeded}
	}
	if exists {
		a.dropItem(t, &old)
	}
	a.entry.Notify(Changed{Table: w.GetTable(), Key: key})
	if it == nil {
		return fsm.Result{Index: a.entry.NextSeq(), Detail: detail}
	}
	a.storeContent(t, w, it)
	it.Key = key
	a.addItem(t, it)
	return fsm.Result{Index: it.ETag, Detail: detail}
}

// prepareItem computes the item that results from a write, without its key and ETag, and the Detail of the
// result. The item is nil for a deletion. live is the current item, or the zero Item if there is none.
// prepareItem does not modify the state.
func (a applier) prepareItem(t table, w *wire.DataWrite, live *Item) (it *Item, detail string, rejection *fsm.Result) {
	it = &Item{ExpiresAtMs: w.GetEndUnixMs()}
	if t == tableFiles {
		it.Inline = w.GetContentType() + "\n" + w.GetName()
	}
	switch change := w.GetChange().(type) {
	case *wire.DataWrite_Delete:
		return nil, w.GetId(), nil
	case *wire.DataWrite_Body:
		it.Size = uint64(len(change.Body))
		if t == tableSets && looksLikeNumber(change.Body) {
			it.Inline = string(change.Body)
		}
		return it, w.GetId(), nil
	case *wire.DataWrite_Upload:
		u, ok := a.getItem(tableUploads, string(change.Upload.GetId()))
		if !ok || t != tableFiles || u.Size != change.Upload.GetSize() {
			return nil, "", &fsm.Result{Code: fsm.NotFound, Detail: DetailUploadIncomplete}
		}
		it.Size, it.Seq, it.Parts, it.Checksum = u.Size, u.Seq, u.Parts, change.Upload.GetSum()
		return it, w.GetId(), nil
	}
	if t != tableSets {
		return nil, "", &fsm.Result{Code: fsm.Invalid, Detail: "only sets have counters"}
	}
	before := "0"
	if live.ETag != 0 {
		before = live.Inline
	}
	after, failure := updateCounter(before, w)
	if failure != "" {
		return nil, "", &fsm.Result{Code: fsm.Conflict, Detail: failure}
	}
	if it.ExpiresAtMs == 0 || w.GetKeepEnd() && live.ETag != 0 {
		it.ExpiresAtMs = live.ExpiresAtMs
	}
	it.Size, it.Inline = uint64(len(after)), after
	return it, after, nil
}

// storeContent stores an item's content and assigns its ETag.
func (a applier) storeContent(t table, w *wire.DataWrite, it *Item) {
	switch {
	case w.GetUpload() != nil:
		u, _ := a.getItem(tableUploads, string(w.GetUpload().GetId()))
		a.removeItemRecord(tableUploads, &u)
	case it.Size > 0 && (t == tableFiles || it.Inline == ""):
		it.Seq = a.entry.PutPayload(w.GetBody())
		it.ETag = it.Seq
		return
	}
	it.ETag = a.entry.NextSeq()
}

// hasCapacity reports whether an item of the given size can be stored under key within the quota. A write
// that does not increase the usage always fits.
func (s *State) hasCapacity(t table, key string, size, maxBytes uint64) bool {
	freed := uint64(0)
	// The parts of a replaced file are not freed immediately, because they may have readers.
	if old, ok := s.getItem(t, key); ok && old.Parts == 0 {
		freed = ChargedBytes(old.Size)
	}
	return ChargedBytes(size) <= freed || s.usedBytes+ChargedBytes(size) <= maxBytes+freed
}
