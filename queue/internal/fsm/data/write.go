package data

import (
	"slices"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// Details of refused writes. A counter's refusal is fsm.Conflict with the original's words instead.
const (
	NoRoom       = "data takes as many bytes as it may"                // fsm.Full
	NoRoomForKey = "as many idempotency keys are remembered as may be" // fsm.Full
	KeyReused    = "the idempotency key was used for another request"  // fsm.Invalid
	UploadGone   = "the parts of the file are not all there"           // fsm.NotFound
)

// write carries out a write. In the result, Index is the ETag, and Detail the id or a counter's value. A condition that
// fails is fsm.Stale, with the ETag of what is there.
func (c change) write(w *wire.DataWrite) fsm.Result {
	t := table(w.GetTable())
	if t < sets || t > files || w.GetChange() == nil {
		return fsm.Result{Code: fsm.Invalid, Detail: "the write names no table or no change"}
	}
	key := w.GetKey()
	known, used := c.get(keys, string(key.GetDigest()))
	switch {
	case key == nil:
		return c.once(t, w)
	case used && !known.Over(c.now):
		return repeat(&known, key)
	case !used && key.GetMaxKeys() > 0 && c.sums[keys].count >= key.GetMaxKeys():
		return fsm.Result{Code: fsm.Full, Detail: NoRoomForKey}
	}
	result := c.once(t, w)
	if result.Code == fsm.OK { // a refused write has done nothing, and may be judged again
		if used {
			c.drop(keys, &known)
		}
		c.add(keys, &Item{
			Key: string(key.GetDigest()), ETag: c.entry.Next(), End: key.GetEndUnixMs(),
			Note: string(key.GetRequest()) + strconv.FormatUint(result.Index, 10) + " " + result.Detail,
		})
	}
	return result
}

// repeat answers a write whose idempotency key is known.
func repeat(known *Item, key *wire.DataKey) fsm.Result {
	outcome, same := strings.CutPrefix(known.Note, string(key.GetRequest()))
	if !same {
		return fsm.Result{Code: fsm.Invalid, Detail: KeyReused}
	}
	number, detail, _ := strings.Cut(outcome, " ")
	etag, _ := strconv.ParseUint(number, 10, 64)
	return fsm.Result{Repeated: true, Index: etag, Detail: detail}
}

// Matches says whether tags name what is there. An ETag of 0 stands for nothing.
func Matches(tags *wire.DataTags, etag uint64) bool {
	return etag != 0 && (tags.GetAny() || slices.Contains(tags.GetTags(), etag))
}

// once carries out a write that is no repeat.
func (c change) once(t table, w *wire.DataWrite) fsm.Result {
	key := Key(w.GetNamespace(), w.GetId())
	old, there := c.get(t, key)
	live := old
	if old.Over(c.now) {
		live = Item{}
	}
	if w.GetIfMatch() != nil && !Matches(w.GetIfMatch(), live.ETag) || Matches(w.GetIfNoneMatch(), live.ETag) {
		return fsm.Result{Code: fsm.Stale, Index: live.ETag}
	}
	it, answer, refusal := c.written(t, w, &live)
	switch {
	case refusal != nil:
		return *refusal
	case it != nil && w.GetUpload() == nil && !c.fits(t, key, it.Size, c.maxBytes):
		return fsm.Result{Code: fsm.Full, Detail: NoRoom}
	}
	if there {
		c.drop(t, &old)
	}
	c.entry.Changed(Changed{Table: w.GetTable(), Key: key})
	if it == nil {
		return fsm.Result{Index: c.entry.Next(), Detail: answer}
	}
	c.store(t, w, it)
	it.Key = key
	c.add(t, it)
	return fsm.Result{Index: it.ETag, Detail: answer}
}

// written returns the item that a write leaves, without key and ETag, and the text of the answer. The item is nil if
// the write leaves nothing. live is what was there. written changes nothing.
func (c change) written(t table, w *wire.DataWrite, live *Item) (it *Item, answer string, refusal *fsm.Result) {
	it = &Item{End: w.GetEndUnixMs()}
	if t == files {
		it.Note = w.GetContentType() + "\n" + w.GetName()
	}
	switch change := w.GetChange().(type) {
	case *wire.DataWrite_Delete:
		return nil, w.GetId(), nil
	case *wire.DataWrite_Body:
		it.Size = uint64(len(change.Body))
		if t == sets && looksLikeNumber(change.Body) {
			it.Note = string(change.Body)
		}
		return it, w.GetId(), nil
	case *wire.DataWrite_Upload:
		u, ok := c.get(uploads, string(change.Upload.GetId()))
		if !ok || t != files || u.Size != change.Upload.GetSize() {
			return nil, "", &fsm.Result{Code: fsm.NotFound, Detail: UploadGone}
		}
		it.Size, it.Seq, it.Parts, it.Sum = u.Size, u.Seq, u.Parts, change.Upload.GetSum()
		return it, w.GetId(), nil
	}
	if t != sets {
		return nil, "", &fsm.Result{Code: fsm.Invalid, Detail: "only sets have counters"}
	}
	before := "0"
	if live.ETag != 0 {
		before = live.Note
	}
	after, why := count(before, w)
	if why != "" {
		return nil, "", &fsm.Result{Code: fsm.Conflict, Detail: why}
	}
	if it.End == 0 || w.GetKeepEnd() && live.ETag != 0 {
		it.End = live.End
	}
	it.Size, it.Note = uint64(len(after)), after
	return it, after, nil
}

// store gives an item its content and its ETag.
func (c change) store(t table, w *wire.DataWrite, it *Item) {
	switch {
	case w.GetUpload() != nil:
		u, _ := c.get(uploads, string(w.GetUpload().GetId()))
		c.remove(uploads, &u)
	case it.Size > 0 && (t == files || it.Note == ""):
		it.Seq = c.entry.PutPayload(w.GetBody())
		it.ETag = it.Seq
		return
	}
	it.ETag = c.entry.Next()
}

// fits says whether there is room for an item of this size under the key. What makes data no larger always fits.
func (s *State) fits(t table, key string, size, maxBytes uint64) bool {
	freed := uint64(0)
	if old, ok := s.get(t, key); ok && old.Parts == 0 { // parts stay for their readers
		freed = Counts(old.Size)
	}
	return Counts(size) <= freed || s.used+Counts(size) <= maxBytes+freed
}
