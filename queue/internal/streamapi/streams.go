package streamapi

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm/stream"
	api "github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

func (r *request) listStreams(context.Context) (any, error) {
	prefix := r.query["prefix"]
	list := "streams/" + prefix
	limit, after, err := r.parsePage(list)
	if err != nil {
		return nil, err
	}
	page := api.Page[api.Stream]{Items: []api.Stream{}}
	var storedNames []string
	r.viewState(func(state *stream.State) {
		for _, s := range state.Streams() {
			info := s.Info()
			name, isListed := r.directory.ListedName(s, r.GetCaller())
			if !isListed || !api.MayRead(r.GetCaller(), scopeOf(info)) {
				continue
			}
			if info.Name <= after || !strings.HasPrefix(name, prefix) {
				continue
			}
			if len(page.Items) == limit {
				page.NextCursor = newCursor(list, storedNames[limit-1])
				return
			}
			page.Items = append(page.Items, r.describeStream(s, info))
			storedNames = append(storedNames, info.Name)
		}
	})
	r.addDetails(page.Items, storedNames)
	page.Snapshot = r.snapshot
	return page, nil
}

func (r *request) getStream(context.Context) (any, error) {
	described := make([]api.Stream, 1)
	err := r.viewStream(func(s *stream.Stream, info stream.Info) error {
		described[0] = r.describeStream(s, info)
		return nil
	})
	if err != nil {
		return nil, err
	}
	r.addDetails(described, []string{r.storedName})
	return described[0], nil
}

func (r *request) deleteStream(ctx context.Context) (any, error) {
	var generation stream.Generation
	err := r.viewStream(func(_ *stream.Stream, info stream.Info) error {
		generation = info.Generation
		return nil
	})
	if err != nil {
		return nil, err
	}
	return nil, r.Streams.Delete(ctx, r.storedName, generation)
}

func (r *request) wantsDetails() bool {
	details, _ := userinput.Bool(r.query["details"])
	return details
}

func (r *request) describeStream(s *stream.Stream, info stream.Info) api.Stream {
	subscriptions := r.visibleSubscriptions(s, info)
	described := api.Stream{
		Name:                 r.listedName(s),
		Visibility:           function.Public.String(),
		RetainedMessageCount: info.Count,
		VisibleFunctionCount: len(subscriptions),
		MaxAgeSeconds:        int64(info.MaxAge / time.Second),
		MaxLength:            info.MaxLength,
		EarliestMessageID:    earliestID(info),
		Generation:           info.GenerationOf(info.Last).String(),
		Availability:         "Available",
		RetainedBytes:        info.Bytes,
		Snapshot:             r.snapshot,
	}
	if info.Private {
		described.Visibility, described.Namespace = function.Private.String(), info.Namespace
	}
	if info.Count > 0 {
		described.LatestMessageID = new(messageID(info, info.Last))
		described.OldestAppendedAt = new(time.UnixMilli(info.OldestUnixMs).UTC())
		described.NewestAppendedAt = new(time.UnixMilli(info.NewestUnixMs).UTC())
	}
	if r.wantsDetails() {
		described.Functions = subscriptions
	}
	return described
}

// addDetails adds the problems of each stream, if the request asks for details.
func (r *request) addDetails(list []api.Stream, storedNames []string) {
	if !r.wantsDetails() {
		return
	}
	var unread, consumed []string
	// Any other caller would learn of subscribers that are hidden from it.
	if caller := r.GetCaller(); caller.GetOperator() || caller.GetInternal() {
		unread, consumed = r.classifyStreams(caller, time.Now())
	}
	for i, name := range storedNames {
		described := &list[i]
		r.addRefusals(described, name)
		_, described.Unread = slices.BinarySearch(unread, name)
		if described.Unread {
			described.SimilarName = userinput.ClosestMatch(name, consumed)
		}
	}
}

// addRefusals lists the refused functions that the caller may see.
func (r *request) addRefusals(described *api.Stream, storedName string) {
	for _, refusal := range r.Streams.Refusals(storedName) {
		if r.seesFunction(refusal.Function) {
			described.Refused = append(described.Refused, api.Refusal{Function: refusal.Function, Reason: refusal.Reason})
		}
	}
	slices.SortFunc(described.Refused, func(a, b api.Refusal) int { return strings.Compare(a.Function, b.Function) })
}
