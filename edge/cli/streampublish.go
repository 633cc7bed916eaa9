package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/shared/api/streams"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// requireStreamName returns a usage error unless the first argument is a valid stream name.
func (cs commandSet) requireStreamName(args []string) error {
	if len(args) == 0 {
		return program.UsageErrorf("missing stream name; %s lists the streams", cs.command("streams"))
	}
	return checkStreamName(args)
}

func (cs commandSet) publishMessageCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "publish STREAM [PATH]",
		Short: "Publish a message to a stream",
		Long:  "Store a message in a stream and print its ID. Each subscriber receives it as a POST to PATH.",
		Example: cs.examples(
			`streams publish orders /paid -d '{"id":7}' -H 'Content-Type: application/json'`,
			"streams publish orders -d @order.json"),
		Args:              ArgsBetween(0, 2, ""),
		ValidArgsFunction: cs.completeOnlyStreamName,
	}
	options := addRequestFlags(c)
	hideFlags(c, "request") // the edge accepts only POST
	orderingKey := c.Flags().String("ordering-key", "", "deliver the message after the earlier ones with this `key`")
	asJSON := JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		if err := cs.requireStreamName(args); err != nil {
			return err
		}
		if c.Flags().Changed("ordering-key") {
			options.headers = append(options.headers, wire.HeaderOrderingKey+": "+*orderingKey)
		}
		return cs.withEdge(c, func(ctx context.Context, e *Edge) error {
			published, err := e.publishMessage(ctx, c.ErrOrStderr(), args, options)
			if err != nil {
				return err
			}
			// A caller that may not read the stream gets no note.
			if list, err := e.listStreams(ctx, args[:1]); err == nil && list[0].Unread {
				fmt.Fprintln(c.ErrOrStderr(), describeUnread(&list[0]))
			}
			if *asJSON {
				return PrintJSON(c.OutOrStdout(), published)
			}
			fmt.Fprintln(c.OutOrStdout(), published.MessageID)
			return nil
		})
	}
	return c
}

func (e *Edge) publishMessage(
	ctx context.Context, warnings io.Writer, args []string, options *requestOptions,
) (published streams.Published, err error) {
	method, header, body, err := options.build()
	if err != nil {
		return published, err
	}
	if options.method == "" {
		method = http.MethodPost
	}
	resp, err := e.send(ctx, method, "/publish-stream/"+args[0]+pathArg(args), header, body)
	if err != nil {
		return published, err
	}
	defer resp.Body.Close()
	if err := checkResponse(resp); err != nil {
		return published, err
	}
	for _, warning := range resp.Header.Values("Warning") {
		fmt.Fprintln(warnings, "Warning:", printable.Escape(warning))
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxResponseBytes)).Decode(&published); err != nil {
		return published, fmt.Errorf("reading the ID of the message: %w", err)
	}
	return published, nil
}

// completeOnlyStreamName provides shell completion for a stream's name, and none for further arguments.
func (cs commandSet) completeOnlyStreamName(
	c *cobra.Command, args []string, prefix string,
) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return cs.completeStreamNames(c, args, prefix)
}
