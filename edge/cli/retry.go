package cli

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// retryCalls makes the call with the ID target due now, or all calls of the function target that wait for a retry.
func (e *Edge) retryCalls(ctx context.Context, c *cobra.Command, target string, isID, asJSON bool) error {
	query := url.Values{"function": {target}}
	if isID {
		query = url.Values{"id": {target}}
	}
	var resp callview.RetryResult
	received := receivedJSON{target: &resp}
	ctx, cancel := context.WithTimeout(ctx, maxLongPoll)
	defer cancel()
	err := e.doJSONNoTimeout(ctx, http.MethodPost, "/async-calls/retry?"+query.Encode(), nil, &received)
	switch {
	case isNotFound(err) && isID && e.DoJSON(ctx, http.MethodGet, "/async-calls?limit=1", nil, nil) == nil:
		return callNotFoundError(target)
	case isNotFound(err):
		return e.operatorOnlyError()
	case err != nil:
		return err
	case resp.Retried == 0 && !isID && !e.hasFunction(ctx, target):
		return e.UnknownFunctionError(ctx, target)
	case asJSON:
		return PrintJSON(c.OutOrStdout(), received.text)
	case isID && resp.Retried == 0:
		fmt.Fprintf(c.OutOrStdout(), "call %s is no longer waiting for a retry\n", target)
	case isID:
		fmt.Fprintf(c.OutOrStdout(), "call %s is due now\n", target)
	case resp.Retried == 0:
		fmt.Fprintf(c.OutOrStdout(), "no call of %s is waiting for a retry\n", target)
		e.printDeadLettersHint(ctx, c, target)
	default:
		fmt.Fprintf(c.OutOrStdout(), "%s of %s due now\n", userinput.FormatCount(resp.Retried, "call"), target)
	}
	return nil
}

func callNotFoundError(id string) error {
	return fmt.Errorf("call %s not found; its status may have expired", id)
}
