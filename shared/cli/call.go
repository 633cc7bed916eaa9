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

	"github.com/slimfaas/slimfaas/shared/problem"
	"github.com/slimfaas/slimfaas/shared/program"
)

// request has the flags with which people say what to send, as curl has them.
type request struct {
	method, data string
	fields       []string
	c            *cobra.Command
}

func requestFlags(c *cobra.Command) *request {
	r := &request{c: c}
	c.Flags().StringVarP(&r.method, "request", "X", "", "method; without it GET, or POST with a body")
	c.Flags().StringVarP(&r.data, "data", "d", "", "body: the text itself, @FILE, or @- for standard input")
	c.Flags().StringArrayVarP(&r.fields, "header", "H", nil, "a header, as in 'Name: value'")
	return r
}

// parts are what to send. A body is there only if it was asked for.
func (r *request) parts() (method string, header http.Header, body io.Reader, err error) {
	header = http.Header{}
	for _, line := range r.fields {
		name, value, ok := strings.Cut(line, ":")
		name = strings.TrimSpace(name)
		if !ok || name == "" {
			return "", nil, nil, program.Misusef("-H %q is no header; write 'Name: value'", line)
		}
		header.Add(name, strings.TrimSpace(value))
	}
	method = http.MethodGet
	if r.c.Flags().Changed("data") {
		method = http.MethodPost
		switch file, ok := strings.CutPrefix(r.data, "@"); {
		case !ok:
			body = strings.NewReader(r.data)
		case file == "-":
			body = r.c.InOrStdin()
		default:
			content, err := os.ReadFile(file)
			if err != nil {
				return "", nil, nil, fmt.Errorf("reading the body: %w", err)
			}
			body = bytes.NewReader(content)
		}
	}
	if r.method != "" {
		method = strings.ToUpper(r.method)
	}
	return method, header, body, nil
}

// pathOf is the optional word behind a name.
func pathOf(args []string) string {
	if len(args) < 2 {
		return "/"
	}
	return "/" + strings.TrimPrefix(args[1], "/")
}

func (a asker) call() *cobra.Command {
	c := &cobra.Command{
		Use: "call FUNCTION [PATH]", Short: "Call a function, and print its answer", GroupID: functions,
		Example: "  slimfaas call fibonacci1 /hello/world\n  slimfaas call fibonacci1 /fibonacci -d '{\"input\":10}' -H 'Content-Type: application/json'\n" +
			"  slimfaas call fibonacci1 /slow --async      # prints an id for `slimfaas calls ID`",
		Args: Words(1, 2, nameOne), ValidArgsFunction: a.names,
	}
	what := requestFlags(c)
	head := c.Flags().BoolP("include", "i", false, "print the status and the headers, too")
	async := c.Flags().Bool("async", false, "put the call into the queue, and print its id")
	c.RunE = func(c *cobra.Command, args []string) error {
		method, header, body, err := what.parts()
		if err != nil {
			return err
		}
		family := "/function/"
		if *async {
			family = "/async-function/"
		}
		return a.with(c, func(ctx context.Context, e *Edge) error {
			answer, err := e.send(ctx, method, family+url.PathEscape(args[0])+pathOf(args), header, body)
			if err != nil {
				return err
			}
			defer answer.Body.Close()
			if answer.StatusCode == http.StatusNotFound && !e.knows(ctx, args[0]) {
				return e.NoSuch(ctx, args[0])
			}
			if err := ownRefusal(answer); err != nil {
				return err
			}
			out := c.OutOrStdout()
			if *head {
				fmt.Fprintf(out, "%s %s\n", answer.Proto, answer.Status)
				_ = answer.Header.Write(out) // the body's copy says so, too
				fmt.Fprintln(out)
			}
			if *async && answer.StatusCode == http.StatusAccepted && !*head {
				fmt.Fprintln(out, answer.Header.Get("SlimFaas-Element-Id"))
			}
			if _, err := io.Copy(out, answer.Body); err != nil {
				return fmt.Errorf("reading the function's answer: %w", err)
			}
			if answer.StatusCode >= http.StatusBadRequest {
				return errors.New("the answer is " + answer.Status)
			}
			return nil
		})
	}
	return c
}

// ownRefusal is the error that the edge answered in place of the function, whose own errors are for printing. Nil: there is none.
func ownRefusal(answer *http.Response) error {
	if answer.StatusCode < http.StatusBadRequest || answer.Header.Get("Content-Type") != problem.ContentType {
		return nil
	}
	text, err := io.ReadAll(io.LimitReader(answer.Body, 64<<10))
	if err == nil && bytes.Contains(text, []byte(`"urn:slimfaas:`)) {
		answer.Body = io.NopCloser(bytes.NewReader(text))
		return refusal(answer)
	}
	answer.Body = io.NopCloser(io.MultiReader(bytes.NewReader(text), answer.Body))
	return nil
}

func (a asker) publish() *cobra.Command {
	c := &cobra.Command{
		Use: "publish EVENT [PATH]", Short: "Send an event to its subscribers, and list who got it", GroupID: functions,
		Example: "  slimfaas publish fibo-public /events -d '{\"a\":1}'",
		Args:    Words(1, 2, "name an event, as in `slimfaas publish fibo-public /events -d '{\"a\":1}'`"), ValidArgsFunction: cobra.NoFileCompletions,
	}
	what := requestFlags(c)
	raw := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		method, header, body, err := what.parts()
		if err != nil {
			return err
		}
		if what.method == "" {
			method = http.MethodPost
		}
		header.Set("Prefer", "return=representation")
		return a.with(c, func(ctx context.Context, e *Edge) error {
			answer, err := e.send(ctx, method, "/publish-event/"+url.PathEscape(args[0])+pathOf(args), header, body)
			if err != nil {
				return err
			}
			defer answer.Body.Close()
			switch err := refusal(answer); {
			case missing(err):
				return fmt.Errorf("nobody subscribes to %q, or not for this caller; the annotation SlimFaas/SubscribeEvents subscribes a function", args[0])
			case err != nil:
				return err
			}
			var deliveries json.RawMessage
			if err := json.NewDecoder(io.LimitReader(answer.Body, maxAnswer)).Decode(&deliveries); err != nil {
				return fmt.Errorf("reading who got it: %w", err)
			}
			if *raw {
				return PrintJSON(c.OutOrStdout(), deliveries)
			}
			return printDeliveries(c.OutOrStdout(), deliveries)
		})
	}
	return c
}

func printDeliveries(out io.Writer, deliveries []byte) error {
	var all []struct {
		Function   string `json:"Function"`
		Replica    string `json:"Replica"`
		Error      string `json:"Error"`
		Status     int    `json:"Status"`
		Tries      int    `json:"Tries"`
		DurationMs int    `json:"DurationMs"`
	}
	if err := json.Unmarshal(deliveries, &all); err != nil {
		return fmt.Errorf("reading who got it: %w", err)
	}
	if len(all) == 0 {
		fmt.Fprintln(out, "Nobody got it: an event reaches the subscribers that are awake.")
		return nil
	}
	failed := 0
	rows := [][]string{{"FUNCTION", "REPLICA", "ANSWER", "TOOK", "ERROR"}}
	for _, d := range all {
		if d.Error != "" {
			failed++
		}
		rows = append(rows, []string{d.Function, d.Replica, strconv.Itoa(d.Status), strconv.Itoa(d.DurationMs) + "ms", d.Error})
	}
	if err := Table(out, rows); err != nil || failed == 0 {
		return err
	}
	return fmt.Errorf("%d of %d deliveries failed", failed, len(all))
}
