package dataapi

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	datafsm "github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	"github.com/slimfaas/slimfaas/shared/api/data"
	"github.com/slimfaas/slimfaas/shared/util/digest"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// idempotencyKeyTTL is how long an idempotency key is remembered.
	idempotencyKeyTTL = 10 * time.Minute
	// maxETags limits the ETags in one conditional header.
	maxETags = 100
	// maxFileMetadataBytes limits the combined size of a file's content type and name, which stay in memory.
	maxFileMetadataBytes = 1 << 10
	// digestBytes is the length to which digestOf truncates a SHA-256.
	digestBytes = 16
)

// parseWrite converts the request to a write. r.GetCount() is the name of a counter operation, such as
// "incr", or "" for other writes.
func (r *dataRequest) parseWrite(nowUnixMs int64) (w *wire.DataWrite, err error) {
	w = &wire.DataWrite{Table: r.GetTable(), Namespace: r.GetNamespace()}
	// The operations incrby, decrby and incrbyfloat need the query parameter "by".
	if strings.Contains(r.GetCount(), "by") && r.query["by"] == "" {
		// The response is a 400 with this message as a JSON string.
		return nil, jsonStringError(data.MissingBy)
	}
	// A POST without an ID gets a random one. The idempotency key is tied to the ID as it was sent, so that a
	// retry matches the first request.
	requestedID := r.itemID
	if r.itemID == "" && r.GetMethod() == http.MethodPost && r.GetCount() == "" {
		var random [16]byte
		_, _ = rand.Read(random[:]) // never fails
		r.itemID = hex.EncodeToString(random[:])
	}
	if err := r.checkID(); err != nil {
		return nil, err
	}
	w.Id = r.itemID
	if err := r.parseOperation(w, nowUnixMs); err != nil {
		return nil, err
	}
	if err := r.parseTTLMode(w); err != nil {
		return nil, err
	}
	var ifMatchOK, ifNoneMatchOK bool
	w.IfMatch, ifMatchOK = parseETags(r.GetIfMatch())
	w.IfNoneMatch, ifNoneMatchOK = parseETags(r.GetIfNoneMatch())
	if !ifMatchOK || !ifNoneMatchOK {
		return nil, badRequestf("If-Match and If-None-Match must be * or an ETag from an earlier response, such as \"17\".")
	}
	if key := r.GetIdempotencyKey(); key != "" {
		w.Key = &wire.DataKey{
			Digest: digestOf(r.GetTable(), r.GetNamespace(), requestedID, key),
			Request: digestOf(r.GetMethod(), r.GetCount(), r.query["ttl"], r.query["by"], r.GetIfMatch(), r.GetIfNoneMatch(),
				w.GetContentType(), r.GetContentDisposition(), r.bodyHash()),
			EndUnixMs: nowUnixMs + idempotencyKeyTTL.Milliseconds(),
			MaxKeys:   r.service.limits.MaxIdempotencyKeys,
		}
		if w.GetKeepEnd() {
			// KeepEnd is hashed only when set, so that the digests of all other writes match those of earlier releases.
			w.Key.Request = digestOf(w.Key.GetRequest(), "create")
		}
	}
	return w, nil
}

// parseTTLMode reads whether ttl applies to every write of a counter, or only to the one that creates it.
func (r *dataRequest) parseTTLMode(w *wire.DataWrite) error {
	// The parameter is ttlMode, but the keys of r.query are in lower case.
	switch strings.ToLower(r.query["ttlmode"]) {
	case "", "reset":
		return nil
	case "create":
		if r.GetCount() == "" || w.GetEndUnixMs() == 0 {
			return badRequestf("ttlMode=create needs a counter and a ttl, as in /data/sets/ID/incr?ttl=60000&ttlMode=create.")
		}
		w.KeepEnd = true // an existing counter keeps its expiry time
		return nil
	}
	return badRequestf(
		"The ttlMode parameter must be reset (every write sets the TTL) or create (only the write that creates the counter " +
			"does).")
}

// addEncoding stores the Content-Encoding with a file.
func (r *dataRequest) addEncoding(w *wire.DataWrite) error {
	encoding := string(r.GetContentEncoding())
	// Only writes that store a file have a content type.
	if w.GetContentType() == "" || encoding == "" {
		return nil
	}
	if !isValidEncoding(encoding) {
		return badRequestf("Content-Encoding must be a list of codings, such as gzip, of at most %d bytes.", maxEncodingBytes)
	}
	// The encoding is stored as a parameter of the content type.
	w.ContentType = joinEncoding(w.GetContentType(), encoding)
	return nil
}

// digestOf returns a truncated SHA-256 of values.
func digestOf(values ...any) []byte {
	sum := digest.Sumf("%q", values)
	return sum[:digestBytes]
}

// bodyHash returns the SHA-256 of the request body. The body of a large file is not in the request: it was
// stored in parts beforehand, and GetUpload describes it.
func (r *dataRequest) bodyHash() []byte {
	if r.GetUpload() != nil {
		return r.GetUpload().GetHash()
	}
	sum := sha256.Sum256(r.GetBody())
	return sum[:]
}

// parseOperation sets the operation (Change) and the expiry time (EndUnixMs) of w, and a file's content type
// and name.
func (r *dataRequest) parseOperation(w *wire.DataWrite, nowUnixMs int64) error {
	if r.GetMethod() == http.MethodDelete {
		w.Change = &wire.DataWrite_Delete{Delete: true}
		return nil
	}
	if text := r.query["ttl"]; text != "" {
		ttl, err := strconv.ParseInt(text, 10, 64)
		switch {
		case err != nil:
			return badRequestf("The ttl parameter must be a whole number of milliseconds, such as 600000 for ten minutes.")
		case ttl <= 0 && r.GetCount() != "":
			return jsonStringError(data.InvalidTTL)
		case ttl <= 0:
			return badRequestf("Nothing was written: the ttl parameter must be at least 1 millisecond. Omit it for an " +
				"item that never expires, or use DELETE to remove the item.")
		}
		w.EndUnixMs = nowUnixMs + min(ttl, data.MaxExpiryUnixMs-nowUnixMs)
	}
	switch {
	case r.GetCount() != "":
		return r.parseCounterOp(w)
	case r.GetUpload() != nil:
		w.Change = &wire.DataWrite_Upload{Upload: r.GetUpload()}
	default:
		w.Change = &wire.DataWrite_Body{Body: r.GetBody()}
	}
	if r.GetTable() != wire.DataTable_DATA_TABLE_FILES {
		return nil
	}
	w.ContentType = cmp.Or(string(r.GetContentType()), "application/octet-stream")
	w.Name = parseFileName(string(r.GetContentDisposition()))
	if !utf8.ValidString(w.ContentType) || len(w.ContentType)+len(w.Name) > maxFileMetadataBytes {
		return badRequestf("Content-Type and the file name must be UTF-8 and at most %d bytes long.",
			maxFileMetadataBytes)
	}
	return nil
}

// parseCounterOp sets the operation of w to the increment or decrement that the request names.
func (r *dataRequest) parseCounterOp(w *wire.DataWrite) error {
	text, amount := r.query["by"], int64(1)
	switch r.GetCount() {
	case "incr", "decr":
	case "incrby", "decrby":
		var err error
		amount, err = strconv.ParseInt(text, 10, 64)
		if err != nil {
			return badRequestf("The by parameter must be a 64-bit integer. Use incrbyfloat for decimals.")
		}
	case "incrbyfloat":
		if !datafsm.IsDecimal(text) {
			return badRequestf(
				"The by parameter must be a decimal number, such as 1.5, with at most 29 digits before the point.")
		}
		w.Change = &wire.DataWrite_AddDecimal{AddDecimal: text}
		return nil
	default:
		p := data.NotFound()
		p.Detail = "Counters support incr, decr, incrby, decrby and incrbyfloat. An ID cannot contain a slash. " +
			data.IDRule
		return newProblemError(p)
	}
	if strings.HasPrefix(r.GetCount(), "incr") {
		w.Change = &wire.DataWrite_Add{Add: amount}
	} else {
		w.Change = &wire.DataWrite_Subtract{Subtract: amount}
	}
	return nil
}

// parseETags parses the values of If-Match or If-None-Match. It returns nil if there are none. ok is false if
// a value is not one of our ETags. Weak and unquoted tags are accepted, because a compressing proxy weakens
// ETags and a shell strips quotes.
func parseETags(lines [][]byte) (tags *wire.DataTags, ok bool) {
	if len(lines) == 0 {
		return nil, true
	}
	tags = &wire.DataTags{}
	ok = true
	for _, line := range lines {
		for tag := range strings.SplitSeq(string(line), ",") {
			tag = strings.TrimSpace(tag)
			number, err := strconv.ParseUint(strings.Trim(strings.TrimPrefix(tag, "W/"), `"`), 10, 64)
			switch {
			case tag == "*":
				tags.Any = true
			case err != nil || len(tags.Tags) == maxETags:
				ok = false
			default:
				tags.Tags = append(tags.Tags, number)
			}
		}
	}
	return tags, ok
}
