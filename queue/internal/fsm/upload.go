package fsm

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
)

// upload is a request body whose parts have not yet been claimed by an Accept. It is not a call, and appears
// in no call counter.
type upload struct {
	id        raftcmd.ID
	seq       uint64 // the sequence number under which the parts are stored
	session   uint64 // always live, because the upload is dropped when its session ends
	parts     uint32
	partSize  uint32 // size in bytes of each part except the last
	size      uint64 // total size in bytes
	lastIndex uint64 // log index of the latest part
}

// Upload is the exported view of an upload.
type Upload struct {
	ID      raftcmd.ID
	Session uint64
	Parts   uint32
	Bytes   uint64 // total size of the parts so far
	Index   uint64 // log index of the latest part
	Ended   bool   // set only in a Change: the upload was accepted or dropped
}

// Body describes a call's body that is stored in parts, separately from the payload.
type Body struct {
	Seq      uint64 // sequence number under which the parts are stored
	Parts    uint32
	PartSize uint32 // size in bytes of each part except the last, which may be smaller
	Size     uint64 // total size in bytes
	Checksum uint32 // CRC-32C of all parts, computed by the edge
}

// PartKey returns the key of a part in BucketPayload.
func PartKey(seq uint64, number uint32) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(make([]byte, 0, 12), seq), number)
}

func (a *applier) putPart(c raftcmd.PutPart) Result {
	size := uint64(len(c.Data))
	u := a.uploads[c.ID]
	switch {
	case size == 0:
		return Result{Code: Invalid, Detail: "part is empty"}
	case u == nil && a.hasCall(c.ID):
		return Result{Code: Conflict, Detail: "a call of this id was accepted"}
	case u == nil && c.Number != 0:
		return Result{Code: Conflict, Detail: "no upload of this id is under way"}
	case u == nil && !a.isSessionLive(c.Session):
		return Result{Code: Stale, Detail: "session is not live"}
	case u == nil && c.MaxUploads > 0 && uint64(len(a.uploads)) >= c.MaxUploads:
		return Result{Code: Full, Detail: "as many uploads are under way as may be"}
	case u != nil && u.session != c.Session:
		return Result{Code: Conflict, Detail: "upload is another session's"}
	case u != nil && c.Number < u.parts:
		return Result{Repeated: true}
	case u != nil && (c.Number > u.parts || u.size != uint64(u.parts)*uint64(u.partSize)):
		return Result{Code: Conflict, Detail: "part does not follow the last one"}
	case u != nil && size > uint64(u.partSize):
		return Result{Code: Invalid, Detail: "part is larger than the first one"}
	case c.MaxBytes > 0 && a.uploadBytes+size > c.MaxBytes:
		return Result{Code: Full, Detail: "uploads under way take as many bytes as they may"}
	}
	if u == nil {
		a.Machine.seq++
		u = &upload{id: c.ID, seq: a.seq, session: c.Session, partSize: uint32(size)}
		a.uploads[c.ID] = u
	}
	u.parts++
	u.size += size
	u.lastIndex = a.index
	a.Machine.uploadBytes += size
	a.putRecord(BucketPayload, PartKey(u.seq, c.Number), c.Data)
	a.putRecord(BucketUpload, u.storeKey(), encodeUpload(u))
	a.emitUploadChange(u, false)
	return Result{}
}

func (a *applier) dropUploadCommand(c raftcmd.DropUpload) Result {
	u := a.uploads[c.ID]
	switch {
	case u == nil:
		return Result{Code: NotFound, Detail: "no upload of this id is under way"}
	case c.Index != 0 && c.Index != u.lastIndex:
		return Result{Code: Conflict, Detail: "upload has moved on"}
	}
	a.dropUpload(u)
	return Result{}
}

// uploadFor returns the upload that c refers to, or nil if c has no uploaded body. rejection is set if the
// upload is missing or does not match c.
func (m *Machine) uploadFor(c raftcmd.Accept) (u *upload, rejection *Result) {
	if c.Body == (raftcmd.Body{}) {
		return nil, nil
	}
	u = m.uploads[c.ID]
	switch {
	case u == nil:
		return nil, &Result{Code: Conflict, Detail: "no upload of this id is under way"}
	case u.parts != c.Body.Parts || u.size != c.Body.Size:
		return u, &Result{Code: Conflict, Detail: "upload has not the parts or bytes that the accept says"}
	}
	return u, nil
}

// dropUpload removes an upload and its parts.
func (a *applier) dropUpload(u *upload) {
	a.removeParts(u.seq, u.parts)
	a.removeUploadRecord(u)
}

// removeUploadRecord removes an upload, but leaves the parts in the store.
func (a *applier) removeUploadRecord(u *upload) {
	a.Machine.uploadBytes -= u.size
	delete(a.uploads, u.id)
	a.deleteRecord(BucketUpload, u.storeKey())
	a.emitUploadChange(u, true)
}

// dropUploadsOf drops the uploads of an ending session.
func (a *applier) dropUploadsOf(session uint64) {
	for _, u := range a.sortedUploads() {
		if u.session == session {
			a.dropUpload(u)
		}
	}
}

func (a *applier) removeParts(seq uint64, parts uint32) {
	for n := range parts {
		a.deleteRecord(BucketPayload, PartKey(seq, n))
	}
}

func (a *applier) emitUploadChange(u *upload, ended bool) {
	e := u.toUpload()
	e.Ended = ended
	a.changes = append(a.changes, Change{Topic: TopicUpload, Upload: &e})
}

// removePayload removes a call's payload and any separate body.
func (a *applier) removePayload(c *call) {
	a.Machine.refundRequest(c)
	a.deleteRecord(BucketPayload, numberKey(c.seq))
	if c.extras != nil && c.extras.body != nil {
		a.removeParts(c.extras.body.Seq, c.extras.body.Parts)
		c.extras.body = nil
	}
}

// dropCost estimates the number of store operations needed to drop a call.
func (c *call) dropCost() int64 {
	if c.extras != nil && c.extras.body != nil {
		return 1 + int64(c.extras.body.Parts)
	}
	return 1
}

// storeKey returns a copy of the ID, because store operations outlive the upload.
func (u *upload) storeKey() []byte { return slices.Clone(u.id[:]) }

func (u *upload) toUpload() Upload {
	return Upload{ID: u.id, Session: u.session, Parts: u.parts, Bytes: u.size, Index: u.lastIndex}
}

func (m *Machine) isSessionLive(session uint64) bool {
	s, ok := m.sessions[session]
	return ok && !s.Expired
}

// sortedUploads returns the uploads in the order in which they began.
func (m *Machine) sortedUploads() []*upload {
	all := make([]*upload, 0, len(m.uploads))
	for _, u := range m.uploads {
		all = append(all, u)
	}
	slices.SortFunc(all, func(a, b *upload) int { return cmp.Compare(a.seq, b.seq) })
	return all
}

// Uploads returns the uploads in progress, in the order in which they began.
func (m *Machine) Uploads() []Upload {
	all := make([]Upload, 0, len(m.uploads))
	for _, u := range m.sortedUploads() {
		all = append(all, u.toUpload())
	}
	return all
}

// UploadSizes returns the number of uploads in progress and their total size in bytes.
func (m *Machine) UploadSizes() (uploads int, bytes uint64) { return len(m.uploads), m.uploadBytes }

func encodeUpload(u *upload) []byte {
	b := make([]byte, 0, 40)
	for _, v := range []uint64{u.seq, u.session, uint64(u.parts), uint64(u.partSize), u.size, u.lastIndex} {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

func decodeUpload(key, value []byte) (*upload, error) {
	u := &upload{}
	if len(key) != len(u.id) {
		return nil, errMalformedRecord
	}
	copy(u.id[:], key)
	r := recordReader{buf: value}
	u.seq = r.readUint()
	u.session = r.readUint()
	u.parts = uint32(r.readUint())
	u.partSize = uint32(r.readUint())
	u.size = r.readUint()
	u.lastIndex = r.readUint()
	return u, r.checkEnd()
}

func appendBody(b []byte, body *Body) []byte {
	for _, v := range []uint64{body.Seq, uint64(body.Parts), uint64(body.PartSize), body.Size, uint64(body.Checksum)} {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

func (r *recordReader) readBody() *Body {
	return &Body{
		Seq: r.readUint(), Parts: uint32(r.readUint()), PartSize: uint32(r.readUint()), Size: r.readUint(),
		Checksum: uint32(r.readUint()),
	}
}
