package httpapi

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	raftcmd "github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/callid"
	"github.com/slimfaas/slimfaas/shared/callview"
	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// MaxPage is the most calls that one page lists.
const MaxPage = 1000

// ErrAfterUnknown says that the call behind which a page begins is not in the list.
var ErrAfterUnknown = refuse(wire.Code_CODE_NOT_FOUND,
	"The call in after is not known (any more). Begin again from the oldest, without after.")

// Page of a list of calls.
type Page struct {
	After raftcmd.ID // the zero value: the page is the first
	Limit uint32     // 0: the caller names none
}

// Calls is what the leader does with stored calls. The zero id stands for all dead calls of the function.
type Calls interface {
	Unfinished(context.Context, fsm.Selection, Page) ([]*wire.Call, error)
	Cancel(context.Context, fsm.Selection, Page) (count uint64, err error)
	Dead(ctx context.Context, function string, page Page) ([]*wire.Call, error)
	RedriveDead(ctx context.Context, function string, id raftcmd.ID) (count uint64, err error)
	PurgeDead(ctx context.Context, function string, id raftcmd.ID) (count uint64, err error)
}

// unfinished are the states of calls that have not ended, by the names that people give them.
var unfinished = map[string][]fsm.State{
	"": nil, "queued": {fsm.Queued}, "running": {fsm.Running, fsm.Awaiting}, "waiting": {fsm.Waiting},
}

func (r request) state() string { return strings.ToLower(r.query.Get("state")) }

func (r request) selection() (fsm.Selection, Page, error) {
	states, known := unfinished[r.state()]
	page, err := r.page()
	if !known {
		err = badRequest("state is Queued, Running or Waiting, or Dead to list the calls of a function that failed.")
	}
	return fsm.Selection{Function: r.function, States: states}, page, err
}

func (r request) listCalls(ctx context.Context) (any, error) {
	if r.state() == "dead" {
		return r.listDead(ctx)
	}
	selection, page, err := r.selection()
	if err != nil {
		return nil, err
	}
	return lines(r.Unfinished(ctx, selection, page))
}

func (r request) cancelCalls(ctx context.Context) (any, error) {
	selection, page, err := r.selection()
	switch {
	case err != nil:
		return nil, err
	case r.function == "":
		return nil, badRequest("Say whose calls to cancel: DELETE /async-calls?function=name.")
	case r.state() == "running":
		return nil, badRequest("Calls that run cannot be cancelled; state is Queued or Waiting, or left out for both.")
	}
	count, err := r.Cancel(ctx, selection, page)
	return struct {
		Cancelled uint64 `json:"Cancelled"`
	}{count}, err
}

func (r request) listDead(ctx context.Context) (any, error) {
	if r.function == "" {
		return nil, badRequest("Say whose dead calls: GET /async-calls?state=Dead&function=name.")
	}
	page, err := r.page()
	if err != nil {
		return nil, err
	}
	calls, err := r.Dead(ctx, r.function, page)
	if errors.Is(err, ErrAfterUnknown) {
		err = refuse(wire.Code_CODE_NOT_FOUND,
			"The call in after is no dead call of "+r.function+" (any more). Begin again from the newest, without after.")
	}
	return lines(calls, err)
}

type deadCount struct {
	Function string `json:"Function"`
	Dead     int    `json:"Dead"`
}

// countDead says which functions have dead calls, also functions that exist no more.
func (r request) countDead(ctx context.Context) (any, error) {
	all := []deadCount{}
	err := r.Read(ctx, func(m *fsm.Machine) {
		for _, f := range m.Counters() {
			if f.DeadLetters > 0 {
				all = append(all, deadCount{r.PublicName(f.Function), f.DeadLetters})
			}
		}
	})
	return all, err
}

func (r request) redrive(ctx context.Context) (any, error) {
	id, err := r.id("id")
	if err != nil {
		return nil, err
	}
	count, err := r.RedriveDead(ctx, r.function, id)
	return struct {
		Redriven uint64 `json:"Redriven"`
	}{count}, err
}

func (r request) purge(ctx context.Context) (any, error) {
	id, err := r.id("id")
	if err != nil {
		return nil, err
	}
	count, err := r.PurgeDead(ctx, r.function, id)
	return struct {
		Purged uint64 `json:"Purged"`
	}{count}, err
}

// misdirected answers a POST that lacks /redrive.
func (request) misdirected(context.Context) (any, error) {
	return nil, &refusal{allow: "GET, DELETE", Problem: problem.Problem{
		Status: http.StatusMethodNotAllowed, Type: "urn:slimfaas:method-not-allowed", Title: "Method not allowed",
		Detail: "GET lists dead calls, DELETE forgets them; " +
			"POST /dead-letters/{function}/redrive puts them back into the queue.",
	}}
}

func (r request) page() (page Page, err error) {
	if text := r.query.Get("limit"); text != "" {
		n, err := strconv.ParseUint(text, 10, 32)
		if err != nil || n < 1 || n > MaxPage {
			return page, badRequest("limit is a number from 1 to " + strconv.Itoa(MaxPage) + ".")
		}
		page.Limit = uint32(n)
	}
	page.After, err = r.id("after")
	return page, err
}

// id reads a parameter of the query; the zero id: the query lacks the parameter.
func (r request) id(parameter string) (raftcmd.ID, error) {
	if !r.query.Has(parameter) {
		return raftcmd.ID{}, nil
	}
	id, err := callid.Parse(r.query.Get(parameter))
	switch {
	case err != nil:
		return raftcmd.ID{}, badRequest(parameter + ": " + err.Error() + ".")
	case id == callid.ID{} && parameter == "id": // a script's empty variable must not mean all calls
		return raftcmd.ID{}, badRequest("id: no call has this id. Leave id out for all dead calls of the function.")
	}
	return raftcmd.ID(id), nil
}

func lines(calls []*wire.Call, err error) (any, error) {
	all := make([]callview.Line, len(calls))
	for i, c := range calls {
		all[i] = callview.LineOf(callid.ID(c.GetId()), c)
	}
	return all, err
}
