package policy

import (
	"encoding/json"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// importer is the part of `go list -json` the import rules need.
type importer struct {
	ImportPath string
	Imports    []string
	Deps       []string
}

const root = "github.com/slimfaas/slimfaas/"

func list(t *testing.T, module string) []importer {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", "list", "-json=ImportPath,Imports,Deps", "./...")
	cmd.Dir = "../../" + module
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list in %s: %v", module, err)
	}
	var all []importer
	for dec := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p importer
		if err := dec.Decode(&p); err == io.EOF {
			return all
		} else if err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
}

// homes: a third-party library is imported directly only in these packages, so that it can be replaced there.
var homes = map[string][]string{
	"github.com/hashicorp/raft":             {"queue/internal/raftnode"},
	"github.com/hashicorp/raft-boltdb":      {"queue/internal/raftnode"},
	"go.etcd.io/bbolt":                      {"queue/internal/storage/statestore", "queue/internal/raftnode"},
	"github.com/nats-io/nats-server":        {"queue/internal/natsserver", "integration/bench/peer"}, // the peer of the benchmarks is JetStream
	"github.com/nats-io/nats.go":            {"shared/nc", "queue/internal/natsserver", "integration/bench/peer"},
	"github.com/caarlos0/env":               {"shared/settings"},
	"connectrpc.com/connect":                {"shared/wire/wireconnect", "shared/queueclient", "queue/internal/rpc", "queue/internal/operate", "scaler/internal/rpc"},
	"net/http/httputil":                     {"integration/bench/proxy"},
	"github.com/santhosh-tekuri/jsonschema": {"deploy/internal/cli/validate"},
	"go.yaml.in/yaml":                       {"deploy/internal/manifest", "deploy/internal/detect", "deploy/internal/cli/validate"},
	"github.com/fsnotify/fsnotify":          {"deploy/internal/filewatch"},
	"github.com/git-pkgs/gitignore":         {"deploy/internal/filewatch"},
	"golang.org/x/text":                     {"deploy/internal/detect"},
	"github.com/gorilla/websocket": {
		"edge/internal/worker", "deploy/local/demo-function", "integration/dialin",
	},
	"golang.org/x/term":                   {"shared/cli"},
	"k8s.io/client-go":                    {"scaler/internal/orchestrator/kube"},
	"github.com/robfig/cron":              {"shared/cron"},
	"github.com/spf13/cobra":              {"shared/cli", "deploy/slimfaas", "deploy/local/command", "deploy/local/files", "deploy/local/up", "deploy/internal/cli/local", "deploy/internal/cli/files", "deploy/internal/cli/up"},
	"k8s.io/apimachinery/pkg/api":         {"shared/job", "scaler/internal/orchestrator/kube"},
	"github.com/moby/moby":                {"scaler/internal/dockeragent"},
	"github.com/containerd/errdefs":       {"scaler/internal/dockeragent"},
	"go.opentelemetry.io/otel":            {"edge/internal/telemetry/tracing"},
	"github.com/anishathalye/porcupine":   {"integration/history"},
	"github.com/klauspost/compress":       {"integration/stored"},
	"github.com/prometheus/prometheus":    {"scaler/internal/triggers"},
	"github.com/prometheus/client_golang": {"shared/obs", "edge/internal/telemetry/metrics", "queue/internal/metrics", "scaler/internal/metrics", "scaler/internal/app"},
}

// pure packages take values and return values: no I/O, no clock of their own, no third-party code.
var pure = []string{
	"queue/internal/fsm", "queue/internal/raftcmd", "queue/internal/raftnode/admission", "queue/internal/priority",
	"queue/internal/dispatch/slots", "scaler/internal/decide", "scaler/internal/decide/scale",
	"scaler/internal/dockeragent/plan", "edge/internal/access", "edge/internal/route", "edge/internal/route/validate",
	"edge/internal/proxy/header", "edge/internal/limit/bodyrate", "edge/internal/health", "shared/function", "shared/typed",
	"shared/printable", "shared/ledger/backoff", "edge/internal/worker/protocol",
}

// kinds are the durable kinds of the queue, each a package below this path. They are pure, too.
const kinds = "queue/internal/fsm/"

// impure are standard packages that a pure one must not import.
var impure = []string{"log/slog", "log", "net", "net/http", "os", "os/exec", "syscall"}

func TestImportsFollowThePlanOfTheHouse(t *testing.T) {
	for _, module := range []string{"shared", "edge", "queue", "scaler", "deploy", "integration"} {
		for _, p := range list(t, module) {
			name := strings.TrimPrefix(p.ImportPath, root)
			for _, dep := range p.Deps {
				other, _, _ := strings.Cut(strings.TrimPrefix(dep, root), "/")
				if !strings.HasPrefix(dep, root) || other == module || other == "shared" || name == "deploy/slimfaas" {
					continue // slimfaas is a whole installation in one file: it starts itself as each of the programs
				}
				t.Errorf("%s depends on %s: modules meet only in shared and over the network", name, dep)
			}
			if module == "deploy" && name != "deploy/slimfaas" && slices.ContainsFunc(p.Deps, func(d string) bool { return strings.HasPrefix(d, "k8s.io/client-go") }) {
				t.Errorf("%s depends on client-go", name)
			}
			for _, dep := range p.Imports {
				for library, at := range homes {
					if dep != library && !strings.HasPrefix(dep, library+"/") {
						continue
					}
					if !slices.Contains(at, name) {
						t.Errorf("%s imports %s, which lives only in %v", name, dep, at)
					}
				}
				if dep == root+"shared/testkit" && module != "integration" {
					t.Errorf("%s imports testkit outside a test", name)
				}
			}
			if !slices.Contains(pure, name) && !strings.HasPrefix(name, kinds) {
				continue
			}
			for _, dep := range p.Imports {
				switch {
				case slices.Contains(impure, dep):
					t.Errorf("%s is pure and imports %s", name, dep)
				case strings.HasPrefix(name, kinds) && dep == "google.golang.org/protobuf/proto": // an encoding
				case strings.HasPrefix(dep, root) && !slices.Contains(pure, strings.TrimPrefix(dep, root)) && dep != root+"shared/wire":
					t.Errorf("%s is pure and imports %s", name, dep)
				case strings.Contains(strings.SplitN(dep, "/", 2)[0], ".") && !strings.HasPrefix(dep, root):
					t.Errorf("%s is pure and imports %s", name, dep)
				}
			}
		}
	}
}
