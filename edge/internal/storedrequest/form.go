package storedrequest

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"mime"
	"strings"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxBoundaryBytes is far above the 70 characters that RFC 2046 allows. It bounds what a formHash buffers.
const maxBoundaryBytes = 1 << 10

// FormFingerprint is like Fingerprint, but leaves out the boundary of a multipart body, which clients choose anew each
// time that they send a form. It returns nil for any other body.
func FormFingerprint(r *wire.StoredRequest) []byte {
	form := newFormHash(ContentTypeOf(r))
	if form == nil {
		return nil
	}
	form.write(r.GetBody())
	return form.fingerprint(r)
}

// ContentTypeOf returns the Content-Type of r, or "" if it has none.
func ContentTypeOf(r *wire.StoredRequest) string {
	for _, header := range r.GetHeaders() {
		if header.GetName() == "Content-Type" && len(header.GetValues()) > 0 {
			return header.GetValues()[0]
		}
	}
	return ""
}

// BodyHash hashes a streamed body for the fingerprints of its request.
type BodyHash struct {
	exact hash.Hash
	size  uint64
	form  *formHash // nil unless the body is multipart
}

// NewBodyHash returns a BodyHash for a body with the given Content-Type.
func NewBodyHash(contentType string) *BodyHash {
	return &BodyHash{exact: sha256.New(), form: newFormHash(contentType)}
}

// Write adds the next part of the body. It never fails.
func (b *BodyHash) Write(p []byte) (int, error) {
	_, _ = b.exact.Write(p)
	b.size += uint64(len(p))
	if b.form != nil {
		b.form.write(p)
	}
	return len(p), nil
}

// Fingerprints returns the FingerprintStreamed and the FormFingerprint of r, whose body has been written to b.
func (b *BodyHash) Fingerprints(r *wire.StoredRequest) (exact [wire.RequestHashSize]byte, form []byte) {
	if b.form != nil {
		form = b.form.fingerprint(r)
	}
	return FingerprintStreamed(r, b.size, [sha256.Size]byte(b.exact.Sum(nil))), form
}

// formHash hashes the bytes between the delimiters of a multipart body, and where the delimiters were. Unlike
// mime/multipart, it covers every other byte, and accepts any input.
type formHash struct {
	contentType        string // without the boundary
	delimiter          []byte
	content, positions hash.Hash
	contentSize        uint64
	unhashed           []byte // the last bytes written, which may be the beginning of a delimiter
}

// newFormHash returns nil unless contentType is a multipart type with a boundary.
func newFormHash(contentType string) *formHash {
	mediaType, params, err := mime.ParseMediaType(contentType)
	boundary := params["boundary"]
	if err != nil || !strings.HasPrefix(mediaType, "multipart/") || boundary == "" || len(boundary) > maxBoundaryBytes {
		return nil
	}
	delete(params, "boundary")
	return &formHash{
		contentType: mime.FormatMediaType(mediaType, params),
		delimiter:   []byte("\n--" + boundary),
		content:     sha256.New(),
		positions:   sha256.New(),
		unhashed:    []byte("\n"), // the first delimiter needs no line break before it
	}
}

func (f *formHash) write(p []byte) {
	f.unhashed = append(f.unhashed, p...)
	rest := f.unhashed
	for {
		before, after, found := bytes.Cut(rest, f.delimiter)
		if !found {
			break
		}
		f.addContent(before)
		_, _ = f.positions.Write(binary.BigEndian.AppendUint64(nil, f.contentSize)) // a hash never fails
		rest = after
	}
	certain := max(0, len(rest)-len(f.delimiter)+1)
	f.addContent(rest[:certain])
	f.unhashed = append(f.unhashed[:0], rest[certain:]...)
}

func (f *formHash) addContent(p []byte) {
	_, _ = f.content.Write(p) // a hash never fails
	f.contentSize += uint64(len(p))
}

// fingerprint ends the body, and returns the FormFingerprint of its request.
func (f *formHash) fingerprint(r *wire.StoredRequest) []byte {
	f.addContent(f.unhashed)
	f.unhashed = nil
	h, write := hashRequestMetadata(r, f.contentType)
	write([]byte("form"))
	write(f.content.Sum(nil))
	write(f.positions.Sum(nil))
	return h.Sum(nil)[:wire.RequestHashSize]
}
