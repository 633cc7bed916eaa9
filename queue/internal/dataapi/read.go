package dataapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	datafsm "github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
	"github.com/slimfaas/slimfaas/shared/api/data"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxLongPollDuration limits the duration of a long poll.
const maxLongPollDuration = time.Minute

// serveItem responds with an item, which is a value or a file, depending on the request's table. If the
// request has a wait time, it is a long poll: with If-None-Match it waits until the response would not be a
// 304, and without it until the item exists. It returns ErrValueTooLarge instead of more than maxBytes.
func (r *dataRequest) serveItem(ctx context.Context, maxBytes uint64, readBarrier func() error) error {
	if err := r.checkID(); err != nil {
		return err
	}
	s := r.service
	key := datafsm.ItemKey{Table: r.GetTable(), Key: datafsm.Key(r.GetNamespace(), r.itemID)}
	ifNoneMatch, _ := parseETags(r.GetIfNoneMatch()) // an unparsable tag may be another server's, so it is no error
	ifMatch, _ := parseETags(r.GetIfMatch())
	deadline := time.Now().Add(
		time.Duration(min(r.GetWaitMs(), uint64(maxLongPollDuration.Milliseconds()))) * time.Millisecond)
	// Wait until the local state includes every write committed so far.
	if err := readBarrier(); err != nil {
		return err
	}
	// An ETag of 0 means that the item does not exist.
	item := s.getItem(key)
	for {
		isNotModified := datafsm.MatchesETag(ifNoneMatch, item.ETag)
		if (isNotModified || (ifNoneMatch == nil && item.ETag == 0)) && time.Now().Before(deadline) {
			current, err := s.awaitChange(ctx, key, &item, deadline)
			if err != nil {
				return err
			}
			item = current
			continue
		}
		if item.ETag == 0 {
			return newProblemError(data.NotFound())
		}
		r.setETag(item.ETag)
		if ifMatch != nil && !datafsm.MatchesETag(ifMatch, item.ETag) {
			return preconditionFailed(item.ETag)
		}
		r.w.Header().Set("Cache-Control", "private, no-cache")
		if isNotModified {
			r.w.WriteHeader(http.StatusNotModified)
			return nil
		}
		if item.Size > maxBytes {
			return ErrValueTooLarge
		}
		err := r.writeContent(key, &item)
		if err == nil {
			return nil
		}
		// A write may have removed the content since getItem. Retry if the item has changed.
		clear(r.w.Header())
		previousETag := item.ETag
		item = s.getItem(key)
		if item.ETag == previousETag && errors.Is(err, statestore.ErrLost) {
			return newProblemError(problem.FromCode(wire.Code_CODE_INTERNAL,
				"The stored content is lost, because it was damaged on the queue's disks. Write the item again, or delete it."))
		}
		if item.ETag == previousETag {
			s.log.Error("reading stored data failed", "table", data.TableName(key.Table), "id", r.itemID, "err", err)
			return newProblemError(problem.FromCode(wire.Code_CODE_INTERNAL,
				"The queue cannot read the stored content. Check the log of the queue's leader."))
		}
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("reading a value that keeps changing: %w", err)
		}
	}
}

// getItem returns the current item, or the zero Item if there is none.
func (s *Service) getItem(key datafsm.ItemKey) (item datafsm.Item) {
	s.viewState(func(state *datafsm.State) { item, _ = state.Get(key.Table, key.Key, time.Now().UnixMilli()) })
	return item
}

// writeContent responds with the content of an item. If it fails, no status has been written.
func (r *dataRequest) writeContent(key datafsm.ItemKey, item *datafsm.Item) (err error) {
	header, isFile := r.w.Header(), key.Table == wire.DataTable_DATA_TABLE_FILES
	var body []byte
	switch {
	case item.Parts > 0: // a large file, which the edge streams separately
		// Keep the file's parts from being freed before the edge has read them. Setting r.file tells the edge to fetch
		// them.
		if err := r.service.pinFile(key, item); err != nil {
			return err
		}
		r.file = &wire.StoredFile{Seq: item.Seq, Size: item.Size, Sum: item.Checksum}
	case item.Seq != 0: // the content is on disk, under this sequence number
		body, err = r.service.node.Payload(item.Seq)
		if err != nil {
			return err
		}
	case !isFile:
		// A small value is kept in memory with its metadata.
		body = []byte(item.Inline)
	}
	header.Set("Content-Type", "application/octet-stream")
	header.Set("X-Content-Type-Options", "nosniff")
	if isFile {
		storedType, name := item.FileMetadata()
		// The Content-Encoding is stored as a parameter of the content type.
		contentType, encoding := splitEncoding(storedType)
		header.Set("Content-Type", contentType)
		if encoding != "" {
			header.Set("Content-Encoding", encoding)
		}
		header.Set("Content-Disposition", contentDisposition(cmp.Or(name, r.itemID)))
		header.Set("Content-Security-Policy", "sandbox") // stored HTML must not run in the edge's origin
	}
	r.w.WriteHeader(http.StatusOK)
	r.w.Response.Body = body
	return nil
}

// contentDisposition returns the Content-Disposition for a download, with the name in both forms of RFC 6266.
func contentDisposition(name string) string {
	asciiName := strings.Map(func(c rune) rune {
		if c < ' ' || c > '~' || c == '"' || c == '\\' {
			return '_'
		}
		return c
	}, name)
	// A valid item ID has only letters, digits and "._-", so a name of that form needs no quotes.
	if !data.ValidID(asciiName) {
		asciiName = `"` + asciiName + `"`
	}
	return "attachment; filename=" + asciiName + "; filename*=UTF-8''" + strings.ReplaceAll(url.QueryEscape(name), "+",
		"%20")
}
