package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/api/callid"
	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// callList is a response of GET /async-calls.
type callList struct {
	text      json.RawMessage
	calls     []asyncCall
	retention time.Duration // set only in a list of finished calls
}

func (e *Edge) fetchCalls(ctx context.Context, query url.Values) (list callList, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := e.send(ctx, http.MethodGet, "/async-calls?"+query.Encode(), nil, nil)
	if err != nil {
		return list, err
	}
	defer resp.Body.Close()
	if err := checkResponse(resp); isNotFound(err) {
		return list, e.operatorOnlyError()
	} else if err != nil {
		return list, err
	}
	list.retention, _ = time.ParseDuration(resp.Header.Get(callview.HeaderRetention) + "s")
	list.text, err = io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err == nil {
		err = json.Unmarshal(list.text, &list.calls)
	}
	if err != nil {
		return list, fmt.Errorf("unexpected response from %s (is it a SlimFaas edge?): %w", e.url, err)
	}
	return list, nil
}

// listCalls prints the calls that query selects.
func (e *Edge) listCalls(ctx context.Context, c *cobra.Command, query url.Values, limit int, asJSON bool) error {
	list, err := e.fetchCalls(ctx, query)
	function := query.Get("function")
	switch {
	case err != nil:
		return err
	case asJSON:
		return PrintJSON(c.OutOrStdout(), list.text)
	case function != "" && len(list.calls) == 0 && !e.hasFunction(ctx, function):
		return e.UnknownFunctionError(ctx, function)
	case list.retention > 0:
		defer fmt.Fprintf(c.ErrOrStderr(), "Succeeded and cancelled calls stay for %s, or as long as their stored "+
			"response. Stream deliveries are not listed.\n", userinput.FormatDuration(list.retention))
		return printCalls(c, list.text, callListHeader("FINISHED"), limit, "No async call has finished recently.")
	case len(list.calls) == 0:
		defer e.printDeadLettersHint(ctx, c, function)
	}
	return printCalls(c, list.text, callListHeader("NEXT ATTEMPT"), limit, "No pending async calls.")
}

func isShortID(arg string) bool {
	_, ok := callid.ParseShort(arg)
	return ok
}

// expandShortID returns the ID of the only call that ends with short, or "" if short is the name of a function. If
// several calls match, it lists them and fails.
func (e *Edge) expandShortID(ctx context.Context, c *cobra.Command, short string, asJSON bool) (id string, err error) {
	if e.hasFunction(ctx, short) {
		return "", nil
	}
	list, err := e.fetchCalls(ctx, url.Values{"shortId": {short}})
	switch {
	case err != nil:
		return "", err
	case len(list.calls) == 1:
		return list.calls[0].ID, nil
	case len(list.calls) == 0:
		stored, err := e.fetchCalls(ctx, url.Values{"function": {short}, "limit": {"1"}})
		if err != nil || len(stored.calls) > 0 { // a removed function may still have calls
			return "", err
		}
		return "", fmt.Errorf("no function is named %s, and no call has this short ID; its status may have expired", short)
	case asJSON:
		err = PrintJSON(c.OutOrStdout(), list.text)
	default:
		err = printCalls(c, list.text, callListHeader("NEXT OR FINISHED"), 0, "")
	}
	if err != nil {
		return "", err
	}
	return "", fmt.Errorf("%d calls have the short ID %s, so nothing was changed; give the whole ID",
		len(list.calls), short)
}
