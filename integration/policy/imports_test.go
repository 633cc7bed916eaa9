// Package policy tests the rules that the source tree follows: which package may import what, and which
// packages must stay free of I/O and clocks.
package policy

import (
	"bytes"
	"encoding/json"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const modulePrefix = "github.com/slimfaas/slimfaas/"

// goPackage is the part of the output of `go list -json` that the rules need.
type goPackage struct {
	ImportPath string
	Dir        string
	GoFiles    []string
	Imports    []string
	Deps       []string
}

// relativePath returns the import path relative to the repository.
func (p goPackage) relativePath() string { return strings.TrimPrefix(p.ImportPath, modulePrefix) }

// listPackages returns the packages of all modules in the workspace.
func listPackages(t *testing.T) []goPackage {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", "list", "-json=ImportPath,Dir,GoFiles,Imports,Deps", "work")
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var packages []goPackage
	for dec := json.NewDecoder(bytes.NewReader(out)); dec.More(); {
		var p goPackage
		if err := dec.Decode(&p); err != nil {
			t.Fatal(err)
		}
		packages = append(packages, p)
	}
	return packages
}

// isUnder reports whether path is root or lies below it.
func isUnder(path, root string) bool { return path == root || strings.HasPrefix(path, root+"/") }

// matchesAny reports whether one of the patterns names the package. "dir/..." includes the packages below dir.
func matchesAny(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		root, recursive := strings.CutSuffix(pattern, "/...")
		return name == root || recursive && isUnder(name, root)
	})
}

// allowedImporters lists the only packages that may import each library directly, which keeps a library replaceable.
var allowedImporters = map[string][]string{
	"connectrpc.com/connect": {
		"shared/wire/wireconnect", "shared/queueclient", "queue/internal/rpc", "queue/internal/operate",
		"scaler/internal/rpc",
	},
	"github.com/anishathalye/porcupine":  {"integration/internal/history"},
	"github.com/caarlos0/env":            {"shared/program/settings"},
	"github.com/compose-spec/compose-go": {"deploy/internal/cli/validate"},
	"github.com/containerd/errdefs":      {"scaler/internal/dockeragent/..."},
	"github.com/fsnotify/fsnotify":       {"deploy/internal/filewatch"},
	"github.com/git-pkgs/gitignore":      {"deploy/internal/filewatch"},
	"github.com/go-logr/logr":            {"edge/internal/telemetry/tracing"},
	"github.com/gorilla/websocket": {
		"edge/internal/worker", "deploy/demo-function", "integration/internal/dialin", "integration/internal/harness",
		"integration/bench/echo", "integration/internal/tally",
	},
	"github.com/hashicorp/go-msgpack":  {"queue/internal/raftnode/transport"},
	"github.com/hashicorp/raft":        {"queue/internal/raftnode/..."},
	"github.com/hashicorp/raft-boltdb": {"queue/internal/raftnode/..."},
	"github.com/klauspost/compress":    {"integration/stored"},
	"github.com/moby/moby":             {"scaler/internal/dockeragent/..."},
	"github.com/nats-io/nats-server":   {"queue/internal/natsserver", "integration/bench/peer"},
	"github.com/nats-io/nats.go":       {"shared/busclient", "queue/internal/natsserver", "integration/bench/peer"},
	"github.com/prometheus/client_golang": {
		"shared/telemetry", "edge/internal/telemetry/metrics", "queue/internal/metrics", "scaler/internal/app",
	},
	"github.com/prometheus/prometheus":      {"scaler/internal/triggers"},
	"github.com/robfig/cron":                {"shared/util/cron"},
	"github.com/santhosh-tekuri/jsonschema": {"deploy/internal/cli/validate"},
	"github.com/spf13/cobra": {
		"edge/cli", "edge/command", "deploy/slimfaas", "deploy/internal/cli/local", "deploy/internal/cli/files",
		"deploy/internal/cli/up",
	},
	"go.etcd.io/bbolt":         {"queue/internal/storage/statestore", "queue/internal/storage/boltfile", "queue/internal/raftnode/..."},
	"go.opentelemetry.io/otel": {"edge/internal/telemetry/tracing"},
	"go.yaml.in/yaml": {
		"deploy/internal/manifest", "deploy/internal/detect", "deploy/internal/cli/validate", "deploy/internal/refdoc",
		"integration/openapi/generate",
	},
	"golang.org/x/term":           {"edge/cli", "shared/program/progress"},
	"golang.org/x/text":           {"deploy/internal/detect", "shared/util/digest", "shared/util/userinput"},
	"k8s.io/apimachinery/pkg/api": {"shared/job", "scaler/internal/orchestrator/kube/..."},
	"k8s.io/client-go":            {"scaler/internal/orchestrator/kube/..."},
	"mvdan.cc/sh":                 {"deploy/internal/manifest"},
	"net/http/httputil":           {"integration/bench/proxy"},
}

func TestLibrariesAreConfinedToTheirPackages(t *testing.T) {
	for _, p := range listPackages(t) {
		for _, dep := range p.Imports {
			for library, importers := range allowedImporters {
				if isUnder(dep, library) && !matchesAny(importers, p.relativePath()) {
					t.Errorf("%s imports %s, which only %v may import", p.relativePath(), dep, importers)
				}
			}
			isTestSupport := isUnder(p.relativePath(), "integration") || strings.HasSuffix(p.relativePath(), "test")
			if dep == modulePrefix+"shared/testkit" && !isTestSupport {
				t.Errorf("%s imports testkit outside a test", p.relativePath())
			}
		}
	}
}

// offeredToDeploy are the packages of the servers' modules on which the command and the local supervisor are built.
var offeredToDeploy = []string{"edge/cli", "scaler/agent/..."}

func TestModulesDependOnlyOnShared(t *testing.T) {
	for _, p := range listPackages(t) {
		if p.relativePath() == "deploy/slimfaas" {
			continue // this executable contains all the programs
		}
		module, _, _ := strings.Cut(p.relativePath(), "/")
		for _, dep := range p.Deps {
			name, isInRepository := strings.CutPrefix(dep, modulePrefix)
			isOffered := module == "deploy" && matchesAny(offeredToDeploy, name)
			if isInRepository && !isUnder(name, module) && !isUnder(name, "shared") && !isOffered {
				t.Errorf("%s depends on %s, but modules may share only the module shared", p.relativePath(), name)
			}
			if module == "deploy" && isUnder(dep, "k8s.io/client-go") {
				t.Errorf("%s depends on %s", p.relativePath(), dep)
			}
		}
	}
}
