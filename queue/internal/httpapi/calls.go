package httpapi

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// MaxPageSize is the largest number of calls in one page.
const MaxPageSize = 1000

// ErrUnknownCursor means that the call given as a page's cursor is not in the list.
var ErrUnknownCursor = newRouteError(wire.Code_CODE_NOT_FOUND,
	"The call in the after parameter does not exist or has expired. Omit after to restart from the first page.")

// ErrUnknownCount means that the counted parameter is not a token that the leader knows.
var ErrUnknownCount = newRouteError(wire.Code_CODE_CONFLICT,
	"Nothing was changed, because the count of these calls is no longer valid. Count them again, and confirm that count.")

// Count is a number of calls. A bulk action that is given its Token touches no other calls.
type Count struct {
	Calls uint64
	Token string
}

// Page selects one page of a list of calls.
type Page struct {
	After raftcmd.ID // the cursor: the page starts after this call; zero for the first page
	Limit uint32     // maximum number of calls; 0 means the default page size, or no limit when cancelling
}

// CallStore lists and changes the stored async calls. The route handlers in this file are methods of the
// request type, which embeds a CallStore as part of the larger Queue interface.
//
// CancelWaiting cancels calls that have no attempt in progress, whether queued or delayed. RedriveDead puts dead
// letters back into the queue, and PurgeDead deletes them; for both, a zero id selects all dead letters of the
// function. token is that of a Count, or empty.
type CallStore interface {
	ListUnfinished(context.Context, fsm.Selection, Page) ([]*wire.Call, error)
	ListFinished(ctx context.Context, function string, page Page) ([]*wire.Call, error)
	FinishedRetention() time.Duration
	FindByIDSuffix(ctx context.Context, suffix []byte, limit uint32) ([]*wire.Call, error)
	CountWaiting(context.Context, fsm.Selection) (Count, error)
	CancelWaiting(ctx context.Context, selection fsm.Selection, page Page, token string) (count uint64, err error)
	RetryNow(ctx context.Context, function string, id raftcmd.ID) (count uint64, err error)
	ListDeadLetters(ctx context.Context, function string, page Page) ([]*wire.Call, error)
	CountDead(ctx context.Context, function string) (Count, error)
	RedriveDead(ctx context.Context, function string, id raftcmd.ID, token string) (count uint64, err error)
	PurgeDead(ctx context.Context, function string, id raftcmd.ID, token string) (count uint64, err error)
}

// statesByName maps the values of the state parameter to the states of unfinished calls. A Queued call is
// ready for an attempt, a Delayed call is not due yet, and an AwaitingCallback call waits for the function to
// report its result.
var statesByName = map[string][]fsm.State{
	"": nil, "queued": {fsm.Queued}, "running": {fsm.Running, fsm.AwaitingCallback}, "waiting": {fsm.Delayed},
	"retrying": {fsm.Delayed}, "delayed": {fsm.Delayed},
}

func (r request) stateParam() string { return strings.ToLower(r.query.Get("state")) }

// parseSelection parses the request's filter (function and state) and its paging parameters.
func (r request) parseSelection() (fsm.Selection, Page, error) {
	states, isKnownState := statesByName[r.stateParam()]
	page, err := r.parsePage()
	if !isKnownState {
		err = badRequest("The state parameter must be Queued, Running, Retrying, Delayed, or Waiting for the last two. " +
			"A list also takes Finished, or Dead for a function's dead letters.")
	}
	return fsm.Selection{
		Function:    r.function,
		States:      states,
		OnlyRetries: r.stateParam() == "retrying",
		OnlyDelays:  r.stateParam() == "delayed",
	}, page, err
}

func (r request) listCalls(ctx context.Context) (any, error) {
	if r.query.Has("count") {
		if err := r.addCount(ctx); err != nil {
			return nil, err
		}
	}
	switch {
	case r.query.Has("shortId"):
		return r.findByShortID(ctx)
	case r.stateParam() == "dead":
		return r.listDeadLetters(ctx)
	case r.stateParam() == "finished":
		return r.listFinished(ctx)
	}
	selection, page, err := r.parseSelection()
	if err != nil {
		return nil, err
	}
	selection.SameKeyAs, err = r.id("sameKeyAs")
	if err != nil {
		return nil, err
	}
	return r.toCallSummaries(r.ListUnfinished(ctx, selection, page))
}

// addCount sets the response headers that say how many calls a bulk action with the same filter would touch.
func (r request) addCount(ctx context.Context) error {
	selection, _, err := r.parseSelection()
	var count Count
	switch {
	case r.query.Get("count") != "true", r.function == "", r.stateParam() == "running", r.stateParam() == "finished",
		r.query.Has("sameKeyAs"):
		return badRequest("Use count=true with a function and the state Queued, Waiting, Retrying, Delayed or Dead.")
	case r.stateParam() == "dead":
		count, err = r.CountDead(ctx, r.function)
	case err == nil:
		count, err = r.CountWaiting(ctx, selection)
	}
	if err != nil {
		return err
	}
	r.responseHeader.Set(callview.HeaderCount, strconv.FormatUint(count.Calls, 10))
	r.responseHeader.Set(callview.HeaderCounted, count.Token)
	return nil
}

// countToken returns the counted parameter of a bulk action, or "" if it has none.
func (r request) countToken() (string, error) {
	token := r.query.Get("counted")
	if token == "" && r.query.Has("counted") { // an unset variable in a script must not select all calls
		return "", badRequest("The counted parameter is empty. Set it to the " + callview.HeaderCounted +
			" header of GET /async-calls?count=true.")
	}
	return token, nil
}

func (r request) listFinished(ctx context.Context) (any, error) {
	if r.query.Has("sameKeyAs") {
		return nil, badRequest("The sameKeyAs parameter applies only to unfinished calls.")
	}
	page, err := r.parsePage()
	if err != nil {
		return nil, err
	}
	r.responseHeader.Set(callview.HeaderRetention, strconv.Itoa(int(r.FinishedRetention().Seconds())))
	return r.toCallSummaries(r.ListFinished(ctx, r.function, page))
}

func (r request) findByShortID(ctx context.Context) (any, error) {
	suffix, ok := callid.ParseShort(r.query.Get("shortId"))
	if !ok {
		return nil, badRequest("The shortId parameter must be the last 8 characters of a call's ID.")
	}
	if r.function != "" || r.query.Has("state") || r.query.Has("sameKeyAs") || r.query.Has("after") {
		return nil, badRequest("The shortId parameter searches all calls. Omit the other parameters, except limit.")
	}
	page, err := r.parsePage()
	if err != nil {
		return nil, err
	}
	return r.toCallSummaries(r.FindByIDSuffix(ctx, suffix, page.Limit))
}

func (r request) cancelCalls(ctx context.Context) (any, error) {
	selection, page, err := r.parseSelection()
	switch {
	case err != nil:
		return nil, err
	case r.function == "":
		return nil, badRequest("The function parameter is required: DELETE /async-calls?function=name.")
	case r.query.Has("sameKeyAs"), r.query.Has("shortId"): // ignoring them would cancel all calls
		return nil, badRequest("The sameKeyAs and shortId parameters apply only to lists. Cancel those calls one by one.")
	case r.stateParam() == "running":
		return nil, badRequest("Running calls cannot be cancelled. Set state to Queued or Waiting, or omit it for both.")
	}
	token, err := r.countToken()
	if err != nil {
		return nil, err
	}
	count, err := r.CancelWaiting(ctx, selection, page, token)
	return callview.CancelResult{Cancelled: count}, err
}

func (r request) listDeadLetters(ctx context.Context) (any, error) {
	if r.function == "" {
		return nil, badRequest("The function parameter is required: GET /async-calls?state=Dead&function=name.")
	}
	page, err := r.parsePage()
	if err != nil {
		return nil, err
	}
	calls, err := r.ListDeadLetters(ctx, r.function, page)
	if errors.Is(err, ErrUnknownCursor) {
		err = newRouteError(wire.Code_CODE_NOT_FOUND,
			"The call in the after parameter is not among the dead letters of "+r.function+". Omit after to restart from "+
				"the newest.")
	}
	return r.toCallSummaries(calls, err)
}

// countDeadLetters lists the functions that have dead letters, including functions that no longer exist.
func (r request) countDeadLetters(ctx context.Context) (any, error) {
	counts := []callview.DeadLetterCount{}
	err := r.ReadState(ctx, func(m *fsm.Machine) {
		for _, f := range m.Counters() {
			if f.DeadLetters > 0 {
				// PublicName converts the name under which the calls are stored to the one that operators
				// see.
				counts = append(counts, callview.DeadLetterCount{Function: r.PublicName(f.Function), DeadLetters: f.DeadLetters})
			}
		}
	})
	return counts, err
}

// redriveDead puts the dead letter named by the id parameter, or all of the function's, back into the queue.
func (r request) redriveDead(ctx context.Context) (any, error) {
	id, err := r.id("id")
	if err != nil {
		return nil, err
	}
	token, err := r.countToken()
	if err != nil {
		return nil, err
	}
	count, err := r.RedriveDead(ctx, r.function, id, token)
	return callview.RedriveResult{Redriven: count}, err
}

// purgeDead deletes the dead letter named by the id parameter, or all of the function's.
func (r request) purgeDead(ctx context.Context) (any, error) {
	id, err := r.id("id")
	if err != nil {
		return nil, err
	}
	token, err := r.countToken()
	if err != nil {
		return nil, err
	}
	count, err := r.PurgeDead(ctx, r.function, id, token)
	return callview.PurgeResult{Purged: count}, err
}

// rejectPostWithoutRedrive responds with 405 to a POST that lacks the /redrive suffix.
func (request) rejectPostWithoutRedrive(context.Context) (any, error) {
	return nil, &routeError{
		allow: "GET, DELETE",
		Problem: problem.Problem{
			Status: http.StatusMethodNotAllowed,
			Type:   "urn:slimfaas:method-not-allowed",
			Title:  "Method not allowed",
			Detail: "Use GET to list dead letters, DELETE to purge them, " +
				"or POST /dead-letters/{function}/redrive to enqueue them again.",
		},
	}
}

func (r request) parsePage() (page Page, err error) {
	if text := r.query.Get("limit"); text != "" {
		n, err := strconv.ParseUint(text, 10, 32)
		if err != nil || n < 1 || n > MaxPageSize {
			return page, badRequest("The limit parameter must be a number from 1 to " + strconv.Itoa(MaxPageSize) + ".")
		}
		page.Limit = uint32(n)
	}
	page.After, err = r.id("after")
	return page, err
}

// id parses the named query parameter as a call ID. It returns the zero ID if the parameter is absent. An
// explicit zero ID is rejected only for the parameter called "id", where it would select all dead letters.
func (r request) id(parameter string) (raftcmd.ID, error) {
	if !r.query.Has(parameter) {
		return raftcmd.ID{}, nil
	}
	id, err := callid.ParseElementID(r.query.Get(parameter))
	switch {
	case err != nil:
		return raftcmd.ID{}, badRequest(parameter + ": " + err.Error() + ".")
	case id == callid.ID{} && parameter == "id": // an unset variable in a script must not select all calls
		return raftcmd.ID{}, badRequest(
			"The id parameter is not a valid call ID. Omit it to select all dead letters of the function.")
	}
	return raftcmd.ID(id), nil
}

// toCallSummaries converts the results of a CallStore list method to the results of a route handler. It
// passes err through.
func (r request) toCallSummaries(calls []*wire.Call, err error) (any, error) {
	summaries := make([]callview.Line, len(calls))
	for i, c := range calls {
		summaries[i] = callview.NewLine(callid.ID(c.GetId()), c)
		summaries[i].NotePause(r.IsPaused(c.GetFunction()))
	}
	return summaries, err
}
