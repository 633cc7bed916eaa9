package cli_test

import (
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

// renamingPlatform appends a suffix each time that it resolves a name.
type renamingPlatform struct{ cli.Platform }

func (renamingPlatform) ExplainUnknown(string) error { return nil }
func (renamingPlatform) Suggester() wire.Suggester   { return wire.Suggester{} }

func (renamingPlatform) Resolve(_ *cobra.Command, names []string, _ ...cli.Kind) error {
	for i := range names {
		names[i] += "-2"
	}
	return nil
}

// A command that forgot to resolve its argument would reach another project.
func TestEveryCommandResolvesItsNameOnce(t *testing.T) {
	const id = "00000000-0000-0000-0000-000000000001"
	arguments := map[string]string{
		"scale": "shop 1", "dead-letters purge": "shop --all", "calls rm": "shop --all", "jobs rm": "shop " + id,
		"streams replay": "orders shop --from 1h", "logs": "shop " + id,
	}
	var paths []string
	var collect func(c *cobra.Command)
	collect = func(c *cobra.Command) {
		path := strings.TrimPrefix(c.CommandPath(), "slimfaas ")
		takesName := strings.Contains(c.Use, "FUNCTION") || strings.Contains(c.Use, "JOB") || path == "logs"
		if takesName && path != "functions rm" { // which only prints advice
			paths = append(paths, path)
		}
		for _, sub := range c.Commands() {
			collect(sub)
		}
	}
	collect(cli.New("slimfaas", "", nil))
	if len(paths) < 25 {
		t.Fatalf("only these commands take a name: %q", paths)
	}
	testkit.Simulate(t, func(t *testing.T) {
		var mu sync.Mutex
		var seen string
		address := cli.StartServer(t, func(w http.ResponseWriter, r *http.Request) {
			mu.Lock()
			defer mu.Unlock()
			seen += " " + r.URL.String()
			if r.URL.Path == "/" {
				io.WriteString(w, "{}")
				return
			}
			w.WriteHeader(http.StatusConflict)
		})
		for _, path := range paths {
			line := path + " shop"
			if arguments[path] != "" {
				line = path + " " + arguments[path]
			}
			root := cli.NewWithPlatform("slimfaas", "", cli.ConnectTo(address), renamingPlatform{})
			err := cli.Run(t.Context(), root, strings.Fields(line), program.Terminal{Out: io.Discard, Err: io.Discard})
			if err == nil {
				t.Fatalf("slimfaas %s succeeded", line)
			}
			mu.Lock()
			names := regexp.MustCompile(`shop[-2]*`).FindAllString(seen+" "+err.Error(), -1)
			seen = ""
			mu.Unlock()
			if !slices.Equal(slices.Compact(names), []string{"shop-2"}) {
				t.Errorf("slimfaas %s used the names %q: %v", line, names, err)
			}
		}
	})
}

func TestHelpAndErrorsNameTheRunningProgram(t *testing.T) {
	t.Parallel()
	address := cli.StartServer(t, http.NotFound)
	// Only the slimfaas tool has up and down.
	otherProgram := regexp.MustCompile("(?m)(^  |[`\"])slimfaas ([^ud]|da|de|doc)")
	var check func(c *cobra.Command)
	check = func(c *cobra.Command) {
		path := strings.Fields(c.CommandPath())[1:]
		for _, args := range [][]string{{"--help"}, {}, {"nope"}, {"nope", "nope"}} {
			var out strings.Builder
			cli.Main(t.Context(), cli.New("edge", "", cli.ConnectTo(address)), slices.Concat(path, args),
				program.Terminal{In: strings.NewReader(""), Out: &out, Err: &out})
			if otherProgram.MatchString(out.String()) {
				t.Errorf("edge %v %v prints:\n%s", path, args, &out)
			}
		}
		for _, sub := range c.Commands() {
			check(sub)
		}
	}
	check(cli.New("edge", "", nil))
}
