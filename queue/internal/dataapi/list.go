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

	kind "github.com/slimfaas/slimfaas/queue/internal/fsm/data"
	"github.com/slimfaas/slimfaas/shared/data"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// longestList is how many lines one answer has at most.
const longestList = 10_000

// list answers with ids and their ends. Pages follow the order of ids. The original knows no pages, and orders values
// by their ends, so a list without parameters has that order within itself.
func (r *request) list(ctx context.Context) error {
	limit := longestList
	if text := r.query["limit"]; text != "" {
		var err error
		if limit, err = strconv.Atoi(text); err != nil || limit < 1 {
			return badRequest("limit is a whole number from 1 to %d.", longestList)
		}
		limit = min(limit, longestList)
	}
	if err := r.service.node.ReadBarrier(ctx); err != nil {
		return err
	}
	type line struct {
		id  string
		end int64
	}
	var lines []line
	r.service.view(func(state *kind.State) {
		now := time.Now().UnixMilli()
		for id, end := range state.List(r.GetTable(), r.GetNamespace(), r.query["prefix"], r.query["after"], now) {
			if len(lines) == limit {
				r.linkToRest(lines[limit-1].id)
				break
			}
			lines = append(lines, line{id, end})
		}
	})
	paged := r.query["prefix"]+r.query["after"]+r.query["limit"] != ""
	if !paged && r.GetTable() != wire.DataTable_DATA_TABLE_FILES {
		slices.SortStableFunc(lines, func(a, b line) int { return cmp.Compare(a.end, b.end) })
	}
	all := make([]data.Listed, len(lines))
	for i, l := range lines {
		all[i].ID = l.id
		if l.end != 0 {
			all[i].Ticks = new(data.Ticks(l.end))
		} else if r.GetTable() != wire.DataTable_DATA_TABLE_HASHSETS {
			all[i].Ticks = new(int64(-1))
		}
	}
	body, err := json.Marshal(all)
	if err != nil {
		return fmt.Errorf("encoding a list: %w", err)
	}
	r.w.Header().Set("Content-Type", "application/json; charset=utf-8")
	r.w.Header().Set("Cache-Control", "no-store")
	r.w.WriteHeader(http.StatusOK)
	r.w.Response.Body = body
	return nil
}

func (r *request) linkToRest(last string) {
	next := url.Values{"after": {last}}
	for _, name := range []string{"prefix", "limit", "namespace"} {
		if value := r.query[name]; value != "" {
			next.Set(name, value)
		}
	}
	r.w.Header().Set("Link", "</data/"+data.Name(r.GetTable())+"?"+next.Encode()+`>; rel="next"`)
}
