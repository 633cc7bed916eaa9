package dataapi

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	datafsm "github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	"github.com/slimfaas/slimfaas/shared/api/data"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxListEntries limits the entries in one response.
const maxListEntries = 10_000

// serveList responds with the IDs of the items in one table (sets, hashsets or files) and their expiry times,
// ordered by ID. The exception is a request for sets or hashsets without prefix, after or limit: its response
// is sorted by expiry time, for compatibility with SlimFaas for .NET, which has no paging. With
// details=true, each entry also has the item's size, and a file's content type and name.
func (r *dataRequest) serveList(ctx context.Context) error {
	limit := maxListEntries
	if text := r.query["limit"]; text != "" {
		var err error
		limit, err = strconv.Atoi(text)
		if err != nil || limit < 1 {
			return badRequestf("The limit parameter must be an integer from 1 to %d.", maxListEntries)
		}
		limit = min(limit, maxListEntries)
	}
	withDetails, err := strconv.ParseBool(cmp.Or(r.query["details"], "false"))
	if err != nil {
		return badRequestf("details must be true or false.")
	}
	// Wait until the local state includes every write committed so far.
	if err := r.service.node.ReadBarrier(ctx); err != nil {
		return err
	}
	type entry struct {
		data.ListEntry
		// expiresAtMs is in Unix milliseconds, or 0 if the item never expires.
		expiresAtMs int64
	}
	var entries []entry
	r.service.viewState(func(state *datafsm.State) {
		nowUnixMs := time.Now().UnixMilli()
		for id, expiresAt := range state.List(r.GetTable(), r.GetNamespace(), r.query["prefix"],
			r.query["after"], nowUnixMs) {
			if len(entries) == limit {
				r.setNextLink(entries[limit-1].ID)
				break
			}
			e := entry{data.ListEntry{ID: id}, expiresAt}
			if withDetails {
				item, _ := state.Get(r.GetTable(), datafsm.Key(r.GetNamespace(), id), nowUnixMs) // just listed
				e.Size = new(item.Size)
				if r.GetTable() == wire.DataTable_DATA_TABLE_FILES {
					e.ContentType, e.FileName = item.FileMetadata()
					e.ContentType, _ = splitEncoding(e.ContentType)
				}
			}
			entries = append(entries, e)
		}
	})
	isPaged := r.query["prefix"]+r.query["after"]+r.query["limit"] != ""
	if !isPaged && r.GetTable() != wire.DataTable_DATA_TABLE_FILES {
		slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Compare(a.expiresAtMs, b.expiresAtMs) })
	}
	// The expiry time is given in .NET ticks. As in SlimFaas for .NET, "never" is null for a hashset and -1
	// otherwise.
	listed := make([]data.ListEntry, len(entries))
	for i, e := range entries {
		listed[i] = e.ListEntry
		if e.expiresAtMs != 0 {
			listed[i].Ticks = new(data.UnixMsToTicks(e.expiresAtMs))
		} else if r.GetTable() != wire.DataTable_DATA_TABLE_HASHSETS {
			listed[i].Ticks = new(int64(-1))
		}
	}
	body, err := json.Marshal(listed)
	if err != nil {
		return fmt.Errorf("encoding a list: %w", err)
	}
	r.w.Header().Set("Content-Type", "application/json; charset=utf-8")
	r.w.Header().Set("Cache-Control", "no-store")
	r.w.WriteHeader(http.StatusOK)
	r.w.Response.Body = body
	return nil
}

// setNextLink sets the Link header to the URL of the next page, which starts after lastID.
func (r *dataRequest) setNextLink(lastID string) {
	next := url.Values{"after": {lastID}}
	for _, name := range []string{"prefix", "limit", "namespace", "details"} {
		if value := r.query[name]; value != "" {
			next.Set(name, value)
		}
	}
	r.w.Header().Set("Link", "</data/"+data.TableName(r.GetTable())+"?"+next.Encode()+`>; rel="next"`)
}
