package policy

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// purePackages take values and return values: they do no I/O, read no clock and use no third-party code (ADR 2).
var purePackages = []string{
	"edge/internal/access", "edge/internal/health", "edge/internal/limit/bodyrate", "edge/internal/proxy/header",
	"edge/internal/route", "edge/internal/route/validate", "edge/internal/worker/protocol",
	"queue/internal/dispatch/slots", "queue/internal/fsm/...", "queue/internal/priority", "queue/internal/raftcmd",
	"queue/internal/overdue", "queue/internal/raftnode/admission",
	"scaler/internal/decide/...", "scaler/internal/dockeragent/names", "scaler/internal/dockeragent/plan",
	"scaler/internal/dockeragent/compose", "scaler/internal/drain", "scaler/internal/restart",
	"shared/function", "shared/util/histogram", "scaler/agent/crashloop", "shared/api/portview", "shared/util/printable",
	"shared/util/cron", "shared/util/digest", "shared/environment", "shared/util/spelling", "shared/util/lazyregexp",
	"shared/util/userinput", "shared/util/truncate", "shared/util/backoff",
}

// impureImports are the standard packages that a pure package must not import.
var impureImports = []string{"log/slog", "log", "net", "net/http", "os", "os/exec", "syscall"}

// clockFunctions are the functions of package time that read the clock or wait.
var clockFunctions = []string{"Now", "Since", "Until", "After", "AfterFunc", "Sleep", "Tick", "NewTimer", "NewTicker"}

func listPurePackages(t *testing.T) []goPackage {
	t.Helper()
	pure := slices.DeleteFunc(listPackages(t), func(p goPackage) bool {
		return !matchesAny(purePackages, p.relativePath())
	})
	for _, pattern := range purePackages {
		if !slices.ContainsFunc(pure, func(p goPackage) bool { return matchesAny([]string{pattern}, p.relativePath()) }) {
			t.Errorf("no package matches %s; update purePackages", pattern)
		}
	}
	return pure
}

func TestPurePackagesImportOnlyPureCode(t *testing.T) {
	for _, p := range listPurePackages(t) {
		for _, dep := range p.Imports {
			name, isInRepository := strings.CutPrefix(dep, modulePrefix)
			host, _, _ := strings.Cut(dep, "/")
			var isAllowed bool
			switch {
			case isInRepository:
				isAllowed = matchesAny(purePackages, name) || name == "shared/wire"
			case dep == "google.golang.org/protobuf/proto": // the state machines of the queue encode commands with it
				isAllowed = strings.HasPrefix(p.relativePath(), "queue/internal/fsm/")
			case dep == "github.com/robfig/cron/v3": // only for its date arithmetic
				isAllowed = p.relativePath() == "shared/util/cron"
			case dep == "golang.org/x/text/unicode/rangetable": // only constant tables
				isAllowed = p.relativePath() == "shared/util/digest"
			case isUnder(dep, "golang.org/x/text"): // only to decode bytes
				isAllowed = p.relativePath() == "shared/util/userinput"
			default:
				isAllowed = !strings.Contains(host, ".") && !slices.Contains(impureImports, dep)
			}
			if !isAllowed {
				t.Errorf("%s is pure but imports %s", p.relativePath(), dep)
			}
		}
	}
}

// A clock in a replicated state machine would make the queue nodes diverge.
func TestPurePackagesReadNoClock(t *testing.T) {
	fset := token.NewFileSet()
	for _, p := range listPurePackages(t) {
		for _, name := range p.GoFiles {
			file, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			for _, use := range findClockUses(file) {
				t.Errorf("%s: time.%s in a pure package; pass the time as an argument", fset.Position(use.Pos()), use)
			}
		}
	}
}

func TestFindClockUses(t *testing.T) {
	for source, wantUses := range map[string]int{
		`import "time"; var d = time.Second; var later = time.Time{}.After`: 0,
		`import "time"; var d = time.Since(time.Now())`:                     2,
		`import clock "time"; var now = clock.Now`:                          1,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "", "package p; "+source, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := findClockUses(file); len(got) != wantUses {
			t.Errorf("%s: found %v, want %d uses", source, got, wantUses)
		}
	}
}

// findClockUses returns the references to clockFunctions in a file.
func findClockUses(file *ast.File) (uses []*ast.Ident) {
	timePackage := "time"
	for _, spec := range file.Imports {
		if spec.Path.Value == `"time"` && spec.Name != nil {
			timePackage = spec.Name.Name
		}
	}
	for node := range ast.Preorder(file) {
		if selector, ok := node.(*ast.SelectorExpr); ok && slices.Contains(clockFunctions, selector.Sel.Name) {
			if x, ok := selector.X.(*ast.Ident); ok && x.Name == timePackage {
				uses = append(uses, selector.Sel)
			}
		}
	}
	return uses
}
