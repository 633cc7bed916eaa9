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

	"github.com/slimfaas/slimfaas/shared/api/data"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/program/progress"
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
		Example: cs.examples(
			`data put session-1 '{"step":2}' --ttl 10m`,
			"data get session-1",
			"data put report @report.pdf --file",
			"data ls --file"),
	})
	for _, newCommand := range []func(*dataScope) *cobra.Command{
		cs.listDataCommand, cs.getDataCommand, cs.putDataCommand, cs.removeDataCommand,
	} {
		scope := &dataScope{}
		sub := newCommand(scope)
		sub.Flags().BoolVar(&scope.useFiles, "file", false, "use files instead of values")
		sub.Flags().BoolVar(&scope.useHashsets, "hashset", false, "use hashsets instead of values")
		sub.Flags().StringVar(&scope.namespace, "of", "", "use the private data of the functions in this `namespace`")
		sub.MarkFlagsMutuallyExclusive("file", "hashset")
		c.AddCommand(sub)
	}
	return c
}

// argsStartingWithDataID is like ArgsBetween, and also checks that the first argument is a valid data ID.
func argsStartingWithDataID(minArgs, maxArgs int, tooFewMessage string) cobra.PositionalArgs {
	return cobra.MatchAll(ArgsBetween(minArgs, maxArgs, tooFewMessage), func(_ *cobra.Command, args []string) error {
		if !data.ValidID(args[0]) {
			return program.UsageErrorf("invalid ID %q: use 1 to %d letters, digits, dots, underscores and hyphens",
				args[0], data.MaxIDLength)
		}
		return nil
	})
}

func (cs commandSet) listDataCommand(scope *dataScope) *cobra.Command {
	c := &cobra.Command{
		Use:   "ls [PREFIX]",
		Short: "List stored values, hashsets or files",
		Example: cs.examples(
			"data ls",
			"data ls session-  # IDs with this prefix",
			"data ls --file    # files instead of values"),
		Args: ArgsBetween(0, 1, ""),
	}
	limit := c.Flags().Int("limit", 100, "maximum number of items to list, up to 10000")
	after := c.Flags().String("after", "", "list only the items that sort after this `ID`")
	asJSON := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		query := url.Values{"limit": {strconv.Itoa(*limit)}, "after": {*after}, "prefix": args, "details": {"true"}}
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			var entries []data.ListEntry
			if err := e.DoJSON(ctx, http.MethodGet, scope.urlPath("", query), nil, &entries); err != nil {
				return err
			}
			if *asJSON {
				return PrintJSON(c.OutOrStdout(), entries)
			}
			return printDataEntries(c, entries, *limit)
		})
	}
	return c
}

// printDataEntries prints the entries as a table, with a hint if limit may have cut the list short.
func printDataEntries(c *cobra.Command, entries []data.ListEntry, limit int) error {
	if len(entries) == 0 {
		fmt.Fprintln(c.OutOrStdout(), "No items found.")
		return nil
	}
	rows := [][]string{{"ID", "EXPIRES", "SIZE"}}
	for _, item := range entries {
		expiry := "never"
		if expiresAt := item.ExpiresAt(); !expiresAt.IsZero() {
			expiry = "in " + formatDuration(max(time.Until(expiresAt), 0))
		}
		size := "-"
		if item.Size != nil {
			size = progress.FormatSize(int64(*item.Size))
		}
		rows = append(rows, []string{item.ID, expiry, size})
	}
	if err := PrintTable(c.OutOrStdout(), rows); err != nil {
		return err
	}
	if len(entries) == limit {
		fmt.Fprintf(c.ErrOrStderr(), "Showing the first %d items. Use --after %s to see more.\n", limit, entries[limit-1].ID)
	}
	return nil
}

func (cs commandSet) getDataCommand(scope *dataScope) *cobra.Command {
	return &cobra.Command{
		Use:     "get ID",
		Short:   "Print a value or file unchanged",
		Example: cs.examples("data get session-1", "data get report --file > report.pdf"),
		Args:    argsStartingWithDataID(1, 1, "missing ID; list the stored items with "+cs.command("data ls")),
		RunE: func(c *cobra.Command, args []string) error {
			return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
				err := e.download(ctx, c, args[0], scope.urlPath(args[0], url.Values{}))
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
		Use:     "put ID TEXT|@FILE|@-",
		Short:   "Store text, a file or standard input",
		Example: cs.examples(`data put session-1 '{"step":2}' --ttl 10m`, "data put report @report.pdf --file"),
		Args:    argsStartingWithDataID(2, 2, "expected an ID and a value: TEXT, @FILE, or @- for standard input"),
	}
	ttl := durationFlag(c, "ttl", 0, "time until the item expires, such as 10m (default: never)")
	contentTypeFlag := c.Flags().String("type", "", "Content-Type of a file (default: derived from its extension)")
	c.RunE = func(c *cobra.Command, args []string) error {
		query := url.Values{"id": {args[0]}}
		if c.Flags().Changed("ttl") {
			if *ttl < time.Millisecond {
				return program.UsageErrorf("--ttl must be at least 1ms; omit it for an item that never expires")
			}
			query.Set("ttl", strconv.FormatInt(ttl.Milliseconds(), 10))
		}
		body, filename, err := openValueArgument(c, args[1])
		if err != nil {
			return err
		}
		if file, ok := body.(*os.File); ok && filename != "" {
			defer file.Close()
		}
		contentType := cmp.Or(*contentTypeFlag, mime.TypeByExtension(filepath.Ext(filename)), "application/octet-stream")
		header := http.Header{"Content-Type": {contentType}}
		if filename != "" {
			header.Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": filename}))
		}
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			return e.upload(ctx, c, args[0], scope.urlPath("", query), header, body)
		})
	}
	return c
}

// openValueArgument opens an argument of the form TEXT, @FILE or @- (standard input). filename is the file's
// base name, or "" if the argument is not a file.
func openValueArgument(c *cobra.Command, arg string) (body io.Reader, filename string, err error) {
	path, isFile := strings.CutPrefix(arg, "@")
	switch {
	case !isFile:
		return strings.NewReader(arg), "", nil
	case path == "-":
		return c.InOrStdin(), "", nil
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, "", fmt.Errorf("opening the file to upload: %w", err)
	}
	if info, err := file.Stat(); err == nil && info.IsDir() {
		return nil, "", errors.Join(program.UsageErrorf("%s is a directory, not a file", path), file.Close())
	}
	return file, filepath.Base(path), nil
}

func (cs commandSet) removeDataCommand(scope *dataScope) *cobra.Command {
	return &cobra.Command{
		Use:     "rm ID",
		Short:   "Delete a value or file",
		Example: cs.examples("data rm session-1", "data rm report --file"),
		Args:    argsStartingWithDataID(1, 1, "missing ID; list the stored items with "+cs.command("data ls")),
		RunE: func(c *cobra.Command, args []string) error {
			return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
				return e.DoJSON(ctx, http.MethodDelete, scope.urlPath(args[0], url.Values{}), nil, nil)
			})
		},
	}
}

// download copies the item at path to standard output, without a timeout. It shows progress only if that is a
// file, because the indicator would mix with the content on a terminal, also behind a pipe.
func (e *Edge) download(ctx context.Context, c *cobra.Command, id, path string) error {
	resp, err := e.send(ctx, http.MethodGet, path, nil, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if err := checkResponse(resp); err != nil {
		return err
	}
	out := c.OutOrStdout()
	if _, isFile := regularFileSize(out); isFile {
		indicator := startProgress(c, "Downloading "+id)
		defer indicator.Stop()
		indicator.StartTransfer(resp.ContentLength)
		out = io.MultiWriter(out, indicator)
	}
	if _, err := io.Copy(sanitizeForTerminal(out), resp.Body); err != nil {
		return fmt.Errorf("the download was interrupted: %w", err)
	}
	return nil
}

// upload posts body to path, without a timeout. It shows progress unless the user is typing the body.
func (e *Edge) upload(
	ctx context.Context, c *cobra.Command, id, path string, header http.Header, body io.Reader,
) error {
	if _, isTyped := asTerminal(body); !isTyped {
		indicator := startProgress(c, "Uploading "+id)
		defer indicator.Stop()
		size, _ := regularFileSize(body)
		indicator.StartTransfer(size)
		body = io.TeeReader(body, indicator)
	}
	resp, err := e.send(ctx, http.MethodPost, path, header, io.NopCloser(body))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return checkResponse(resp)
}

// regularFileSize returns the size of stream, and reports whether it is a regular file.
func regularFileSize(stream any) (size int64, ok bool) {
	file, ok := stream.(*os.File)
	if !ok {
		return 0, false
	}
	info, err := file.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return 0, false
	}
	return info.Size(), true
}
