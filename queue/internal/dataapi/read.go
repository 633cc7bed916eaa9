package dataapi

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	kind "github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	"github.com/slimfaas/slimfaas/shared/data"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxWait bounds how long a request waits for a change.
const maxWait = time.Minute

// read answers with a value or a file. With a wait, the answer comes when it is another one than 304. Without
// If-None-Match, a wait ends when the id is there.
func (r *request) read(ctx context.Context) error {
	if err := r.checkID(); err != nil {
		return err
	}
	s := r.service
	what := kind.Changed{Table: r.GetTable(), Key: kind.Key(r.GetNamespace(), r.id)}
	known, _ := parseTags(r.GetIfNoneMatch()) // a cache may have an ETag of another server
	wanted, _ := parseTags(r.GetIfMatch())
	deadline := time.Now().Add(time.Duration(min(r.GetWaitMs(), uint64(maxWait.Milliseconds()))) * time.Millisecond)
	if err := s.node.ReadBarrier(ctx); err != nil {
		return err
	}
	it := s.look(what)
	for {
		unchanged := kind.Matches(known, it.ETag)
		if (unchanged || known == nil && it.ETag == 0) && time.Now().Before(deadline) {
			next, err := s.await(ctx, what, &it, deadline)
			if err != nil {
				return err
			}
			it = next
			continue
		}
		if it.ETag == 0 {
			return refuse(data.NotFound())
		}
		r.setETag(it.ETag)
		if wanted != nil && !kind.Matches(wanted, it.ETag) {
			return failedCondition(it.ETag)
		}
		r.w.Header().Set("Cache-Control", "private, no-cache")
		if unchanged {
			r.w.WriteHeader(http.StatusNotModified)
			return nil
		}
		err := r.content(what, &it)
		if err == nil {
			return nil
		}
		// A write may have removed the content since the look.
		clear(r.w.Header())
		before := it.ETag
		it = s.look(what)
		if it.ETag == before {
			s.log.Error("stored data cannot be read", "table", data.Name(what.Table), "id", r.id, "err", err)
			return refuse(problem.FromCode(wire.Code_CODE_INTERNAL, "The queue cannot read the content. Its log says why."))
		}
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("reading a value that keeps changing: %w", err)
		}
	}
}

// look returns what is there now, or the zero Item.
func (s *Service) look(what kind.Changed) (it kind.Item) {
	s.view(func(state *kind.State) { it, _ = state.Get(what.Table, what.Key, time.Now().UnixMilli()) })
	return it
}

// content answers with the content of an item. After an error, nothing is answered.
func (r *request) content(what kind.Changed, it *kind.Item) (err error) {
	header, isFile := r.w.Header(), what.Table == wire.DataTable_DATA_TABLE_FILES
	var body []byte
	switch {
	case it.Parts > 0:
		if err := r.service.promise(what, it); err != nil {
			return err
		}
		r.file = &wire.StoredFile{Seq: it.Seq, Size: it.Size, Sum: it.Sum}
	case it.Seq != 0:
		if body, err = r.service.node.Payload(it.Seq); err != nil {
			return err
		}
	case !isFile:
		body = []byte(it.Note)
	}
	header.Set("Content-Type", "application/octet-stream")
	header.Set("X-Content-Type-Options", "nosniff")
	if isFile {
		storedType, name := it.File()
		contentType, encoding := splitEncoding(storedType)
		header.Set("Content-Type", contentType)
		if encoding != "" {
			header.Set("Content-Encoding", encoding)
		}
		header.Set("Content-Disposition", attachment(cmp.Or(name, r.id)))
		header.Set("Content-Security-Policy", "sandbox") // a stored page never runs in the edge's origin
	}
	r.w.WriteHeader(http.StatusOK)
	r.w.Response.Body = body
	return nil
}

// attachment is the Content-Disposition of a file, with the name in both forms of RFC 6266.
func attachment(name string) string {
	plain := strings.Map(func(c rune) rune {
		if c < ' ' || c > '~' || c == '"' || c == '\\' {
			return '_'
		}
		return c
	}, name)
	if !data.ValidID(plain) {
		plain = `"` + plain + `"`
	}
	return "attachment; filename=" + plain + "; filename*=UTF-8''" + strings.ReplaceAll(url.QueryEscape(name), "+", "%20")
}
