package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/data"
	"github.com/slimfaas/slimfaas/shared/program"
)

// dataScope is the part of the key-value store that a command's flags select: a namespace, and one of three
// tables, which hold plain values (the default, served as /data/sets), hashsets and files.
type dataScope struct {
	useFiles, useHashsets bool
	namespace             string
}

// urlPath returns the URL path and query for the item with the given id, or for the whole table if id is
// empty.
func (s *dataScope) urlPath(id string, query url.Values) string {
	path := "/data/sets"
	switch {
	case s.useFiles:
		path = "/data/files"
	case s.useHashsets:
		path = "/data/hashsets"
	}
	if id != "" {
		path += "/" + id
	}
	if s.namespace != "" {
		query.Set("namespace", s.namespace)
	}
	return strings.TrimSuffix(path+"?"+query.Encode(), "?")
}

func (cs commandSet) dataCommand() *cobra.Command {
	c := AsParentCommand(&cobra.Command{
		Use:   "data",
		Short: "Manage stored values, hashsets and files",
		Example: `  slimfaas data put session-1 '{"step":2}' --ttl 10m
  slimfaas data get session-1
  slimfaas data put report @report.pdf --file
  slimfaas data ls --file`,
	})
	for _, newCommand := range []func(*dataScope) *cobra.Command{
		cs.listDataCommand, cs.getDataCommand, cs.putDataCommand, cs.removeDataCommand,
	} {
		scope := &dataScope{}
		sub := newCommand(scope)
		sub.Flags().BoolVar(&scope.useFiles, "file", false, "files instead of values")
		sub.Flags().BoolVar(&scope.useHashsets, "hashset", false, "hashsets instead of values")
		sub.Flags().StringVar(&scope.namespace, "of", "", "the namespace of the functions whose private data is meant")
		sub.MarkFlagsMutuallyExclusive("file", "hashset")
		c.AddCommand(sub)
	}
	return c
}

// argsStartingWithDataID is like ArgsBetween, and also checks that the first argument is a valid data ID.
func argsStartingWithDataID(minArgs, maxArgs int, tooFewMessage string) cobra.PositionalArgs {
	return cobra.MatchAll(ArgsBetween(minArgs, maxArgs, tooFewMessage), func(_ *cobra.Command, args []string) error {
		if !data.ValidID(args[0]) {
			return program.UsageErrorf("%q is no id: an id has 1 to %d letters, digits, dots, _ and -",
				args[0], data.MaxIDLength)
		}
		return nil
	})
}

func (cs commandSet) listDataCommand(scope *dataScope) *cobra.Command {
	c := &cobra.Command{
		Use:   "ls [PREFIX]",
		Short: "List stored values, hashsets or files",
		Example: `  slimfaas data ls
  slimfaas data ls session-  # IDs with this prefix
  slimfaas data ls --file    # files instead of values`,
		Args: ArgsBetween(0, 1, ""),
	}
	limit := c.Flags().Int("limit", 100, "the most ids to list, up to 10000")
	after := c.Flags().String("after", "", "only ids that sort behind this one")
	asJSON := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		query := url.Values{"limit": {strconv.Itoa(*limit)}, "after": {*after}, "prefix": args}
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			var entries []data.ListEntry
			if err := e.DoJSON(ctx, http.MethodGet, scope.urlPath("", query), nil, &entries); err != nil {
				return err
			}
			if *asJSON {
				return PrintJSON(c.OutOrStdout(), entries)
			}
			return printIDs(c, entries, *limit)
		})
	}
	return c
}

// printIDs prints the entries' IDs and expiry times as a table, with a hint if limit may have cut the list
// short.
func printIDs(c *cobra.Command, entries []data.ListEntry, limit int) error {
	if len(entries) == 0 {
		fmt.Fprintln(c.OutOrStdout(), "There is none.")
		return nil
	}
	rows := [][]string{{"ID", "ENDS"}}
	for _, item := range entries {
		expiry := "never"
		if expiresAt := item.ExpiresAt(); !expiresAt.IsZero() {
			expiry = "in " + formatDuration(max(time.Until(expiresAt), 0))
		}
		rows = append(rows, []string{item.ID, expiry})
	}
	if err := PrintTable(c.OutOrStdout(), rows); err != nil {
		return err
	}
	if len(entries) == limit {
		fmt.Fprintf(c.ErrOrStderr(), "These are the first %d; --after %s shows more.\n", limit, entries[limit-1].ID)
	}
	return nil
}

func (cs commandSet) getDataCommand(scope *dataScope) *cobra.Command {
	return &cobra.Command{
		Use:   "get ID",
		Short: "Print a value or file unchanged",
		Example: `  slimfaas data get session-1
  slimfaas data get report --file > report.pdf`,
		Args: argsStartingWithDataID(1, 1, "name an id; `slimfaas data ls` lists them"),
		RunE: func(c *cobra.Command, args []string) error {
			return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
				err := e.sendAndCopyResponse(ctx, http.MethodGet, scope.urlPath(args[0], url.Values{}), nil, nil, c.OutOrStdout())
				if isNotFound(err) && !scope.useFiles {
					return fmt.Errorf("%w; for a file, add --file", err)
				}
				return err
			})
		},
	}
}

func (cs commandSet) putDataCommand(scope *dataScope) *cobra.Command {
	c := &cobra.Command{
		Use:   "put ID TEXT|@FILE|@-",
		Short: "Store text, a file or standard input",
		Example: `  slimfaas data put session-1 '{"step":2}' --ttl 10m
  slimfaas data put report @report.pdf --file`,
		Args: argsStartingWithDataID(2, 2, "name an id, and a text or @FILE"),
	}
	ttl := c.Flags().Duration("ttl", 0, "when it ends, such as 10m; without: never")
	contentTypeFlag := c.Flags().String("type", "", "the Content-Type of a file; without: by the file's extension")
	c.RunE = func(c *cobra.Command, args []string) error {
		query := url.Values{"id": {args[0]}}
		if c.Flags().Changed("ttl") {
			if *ttl < time.Millisecond {
				return program.UsageErrorf("--ttl is at least 1ms; leave it out for no end")
			}
			query.Set("ttl", strconv.FormatInt(ttl.Milliseconds(), 10))
		}
		body, filename, err := openValueArgument(c, args[1])
		if err != nil {
			return err
		}
		defer body.Close()
		contentType := cmp.Or(*contentTypeFlag, mime.TypeByExtension(filepath.Ext(filename)), "application/octet-stream")
		header := http.Header{"Content-Type": {contentType}}
		if filename != "" {
			header.Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": filename}))
		}
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			return e.sendAndCopyResponse(ctx, http.MethodPost, scope.urlPath("", query), header, body, io.Discard)
		})
	}
	return c
}

// openValueArgument opens an argument of the form TEXT, @FILE or @- (standard input). filename is the file's
// base name, or "" if the argument is not a file.
func openValueArgument(c *cobra.Command, arg string) (body io.ReadCloser, filename string, err error) {
	path, isFile := strings.CutPrefix(arg, "@")
	switch {
	case !isFile:
		return io.NopCloser(strings.NewReader(arg)), "", nil
	case path == "-":
		return io.NopCloser(c.InOrStdin()), "", nil
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, "", fmt.Errorf("reading what is to be stored: %w", err)
	}
	if info, err := file.Stat(); err == nil && info.IsDir() {
		return nil, "", errors.Join(program.UsageErrorf("%s is a folder; name a file", path), file.Close())
	}
	return file, filepath.Base(path), nil
}

func (cs commandSet) removeDataCommand(scope *dataScope) *cobra.Command {
	return &cobra.Command{
		Use:   "rm ID",
		Short: "Delete a value or file",
		Example: `  slimfaas data rm session-1
  slimfaas data rm report --file`,
		Args: argsStartingWithDataID(1, 1, "name an id; `slimfaas data ls` lists them"),
		RunE: func(c *cobra.Command, args []string) error {
			return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
				return e.DoJSON(ctx, http.MethodDelete, scope.urlPath(args[0], url.Values{}), nil, nil)
			})
		},
	}
}

// sendAndCopyResponse sends a request and copies the response body to out, without a timeout.
func (e *Edge) sendAndCopyResponse(
	ctx context.Context, method, path string, header http.Header, body io.Reader, out io.Writer,
) error {
	resp, err := e.send(ctx, method, path, header, body)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if err := checkResponse(resp); err != nil {
		return err
	}
	if _, err := io.Copy(out, resp.Body); err != nil {
		return fmt.Errorf("the answer broke off: %w", err)
	}
	return nil
}
