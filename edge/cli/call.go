package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/api/callview"
	"github.com/slimfaas/slimfaas/shared/api/problem"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// requestOptions holds the curl-style flags -X, -d and -H, which describe the request to send.
type requestOptions struct {
	method, bodyArg string
	headers         []string
	cmd             *cobra.Command
}

func addRequestFlags(c *cobra.Command) *requestOptions {
	r := &requestOptions{cmd: c}
	c.Flags().StringVarP(&r.method, "request", "X", "", "HTTP `method` (by default GET, or POST with --data)")
	c.Flags().StringVarP(&r.bodyArg, "data", "d", "", "request `body`: TEXT, @FILE, or @- for standard input")
	c.Flags().StringArrayVarP(&r.headers, "header", "H", nil, "request `header` as 'Name: value' (repeatable)")
	return r
}

// build returns the method, header and body that the flags describe. The body is nil unless -d was given.
func (r *requestOptions) build() (method string, header http.Header, body io.Reader, err error) {
	header = http.Header{}
	for _, line := range r.headers {
		name, value, ok := strings.Cut(line, ":")
		name = strings.TrimSpace(name)
		if !ok || name == "" {
			return "", nil, nil, program.UsageErrorf("invalid header %q: use the form 'Name: value'", line)
		}
		header.Add(name, strings.TrimSpace(value))
	}
	method = http.MethodGet
	if r.cmd.Flags().Changed("data") {
		method = http.MethodPost
		switch file, isFile := strings.CutPrefix(r.bodyArg, "@"); {
		case !isFile:
			body = strings.NewReader(r.bodyArg)
		case file == "-":
			body = r.cmd.InOrStdin()
		default:
			content, err := os.ReadFile(file)
			if err != nil {
				return "", nil, nil, fmt.Errorf("reading the request body: %w", err)
			}
			body = bytes.NewReader(content)
		}
	}
	if r.method != "" {
		method = strings.ToUpper(r.method)
	}
	return method, header, body, nil
}

// unescapedPattern matches a percent escape, or else a character that a path or query cannot contain as it is.
var unescapedPattern = lazyregexp.MustCompile(`%[[:xdigit:]]{2}|[^\w.~!$&'()*+,;=:@/?\[\]-]`)

// pathArg returns the optional PATH argument, args[1], with a leading slash. It returns "/" if there is none. It
// escapes what would break the request line or be dropped, such as a space or #, and keeps the user's own escapes.
func pathArg(args []string) string {
	if len(args) < 2 {
		return "/"
	}
	return "/" + unescapedPattern.ReplaceAllStringFunc(strings.TrimPrefix(args[1], "/"), func(text string) string {
		if len(text) > 1 && text[0] == '%' {
			return text
		}
		return url.PathEscape(text)
	})
}

func (cs commandSet) callCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "call FUNCTION [PATH]",
		Short: "Call a function and print the response",
		Long: `Send an HTTP request to a function and print the response body. A sleeping function is woken first.

With --async, queue the call and print its ID, which "` + cs.program + ` calls ID" accepts.`,
		Example: cs.examples(
			"call api /hello/world",
			`call api /orders -d '{"item":7}' -H 'Content-Type: application/json'`,
			"call api /report --async"),
		Args:              ArgsBetween(1, 2, cs.missingFunctionMessage()),
		ValidArgsFunction: cs.completeFunctionNames,
	}
	options := addRequestFlags(c)
	includeHeader := c.Flags().BoolP("include", "i", false, "include the response status and headers in the output")
	async := c.Flags().Bool("async", false, "queue the call and print its ID")
	orderingKey := c.Flags().String("ordering-key", "", "with --async, run after the earlier calls with this `key`")
	c.RunE = func(c *cobra.Command, args []string) error {
		method, header, body, err := options.build()
		if err != nil {
			return err
		}
		if c.Flags().Changed("ordering-key") {
			if !*async {
				return program.UsageErrorf("--ordering-key requires --async")
			}
			header.Set(wire.HeaderOrderingKey, *orderingKey)
		}
		routePrefix := "/function/"
		if *async {
			routePrefix = "/async-function/"
		}
		return cs.withFunction(c, args, func(ctx context.Context, e *Edge) error {
			resp, err := e.send(ctx, method, routePrefix+url.PathEscape(args[0])+pathArg(args), header, body)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if resp.StatusCode == http.StatusNotFound && !e.hasFunction(ctx, args[0]) {
				return e.UnknownFunctionError(ctx, args[0])
			}
			if err := checkEdgeGeneratedError(resp); err != nil {
				return err
			}
			out := c.OutOrStdout()
			if *includeHeader {
				fmt.Fprintf(out, "%s %s\n", resp.Proto, resp.Status)
				_ = resp.Header.Write(out) // a write error also fails the copy below
				fmt.Fprintln(out)
			}
			if *async && resp.StatusCode == http.StatusAccepted && !*includeHeader {
				fmt.Fprintln(out, resp.Header.Get("SlimFaas-Element-Id"))
			}
			if _, err := io.Copy(out, resp.Body); err != nil {
				return fmt.Errorf("reading the function's response: %w", err)
			}
			if resp.StatusCode >= http.StatusBadRequest {
				return errors.New("the function responded with " + resp.Status)
			}
			return nil
		})
	}
	return c
}

// checkEdgeGeneratedError returns an error if resp is a problem+json response that the edge generated itself. For any
// other response, including a function's own error, it returns nil and leaves the body readable.
func checkEdgeGeneratedError(resp *http.Response) error {
	if resp.StatusCode < http.StatusBadRequest || resp.Header.Get("Content-Type") != problem.ContentType {
		return nil
	}
	bodyStart, err := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	if err == nil && bytes.Contains(bodyStart, []byte(`"urn:slimfaas:`)) {
		resp.Body = io.NopCloser(bytes.NewReader(bodyStart))
		return checkResponse(resp)
	}
	resp.Body = io.NopCloser(io.MultiReader(bytes.NewReader(bodyStart), resp.Body))
	return nil
}

func (cs commandSet) publishCommand() *cobra.Command {
	c := &cobra.Command{
		Use:               "publish EVENT [PATH]",
		Short:             "Publish an event to its subscribers",
		Long:              "Send an event to the replicas of all subscribed functions, and list the deliveries.",
		Example:           cs.examples(`publish order-created /events -d '{"id":7}'`),
		Args:              ArgsBetween(1, 2, "missing event name, as in "+cs.command("publish order-created /events")),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	options := addRequestFlags(c)
	asJSON := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		method, header, body, err := options.build()
		if err != nil {
			return err
		}
		if options.method == "" {
			method = http.MethodPost
		}
		// Ask the edge to list the deliveries in its response.
		header.Set("Prefer", "return=representation")
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			resp, err := e.send(ctx, method, "/publish-event/"+url.PathEscape(args[0])+pathArg(args), header, body)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			switch err := checkResponse(resp); {
			case isNotFound(err):
				return fmt.Errorf("event %q has no subscribers that this caller may reach; "+
					"subscribe a function with the annotation SlimFaas/SubscribeEvents", args[0])
			case err != nil:
				return err
			}
			var deliveries json.RawMessage
			if err := json.NewDecoder(io.LimitReader(resp.Body, maxResponseBytes)).Decode(&deliveries); err != nil {
				return fmt.Errorf("decoding the list of deliveries: %w", err)
			}
			if *asJSON {
				return PrintJSON(c.OutOrStdout(), deliveries)
			}
			return printDeliveries(c.OutOrStdout(), deliveries)
		})
	}
	return c
}

// printDeliveries prints the edge's JSON list of an event's deliveries, one per subscribed replica, as a
// table. It returns an error if any delivery failed.
func printDeliveries(out io.Writer, deliveries []byte) error {
	var results []callview.EventResult
	if err := json.Unmarshal(deliveries, &results); err != nil {
		return fmt.Errorf("decoding the list of deliveries: %w", err)
	}
	if len(results) == 0 {
		fmt.Fprintln(out, "No deliveries: events only reach subscribers that are awake.")
		return nil
	}
	failedCount := 0
	rows := [][]string{{"FUNCTION", "REPLICA", "STATUS", "DURATION", "ERROR"}}
	for _, d := range results {
		if d.Error != "" {
			failedCount++
		}
		rows = append(rows, []string{
			d.Function, d.Replica, strconv.Itoa(int(d.Status)), strconv.FormatUint(d.DurationMs, 10) + "ms", d.Error,
		})
	}
	if err := PrintTable(out, rows); err != nil || failedCount == 0 {
		return err
	}
	return fmt.Errorf("%d of %d deliveries failed", failedCount, len(results))
}
