package policy

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// mayMatchTexts lists the files that may look into messages.
var mayMatchTexts = []string{
	"shared/function/legacy.go",      // texts of older releases
	"shared/job/status.go",           // rewords a stored text
	"edge/internal/health/format.go", // punctuation
	"deploy/internal/refdoc/...",     // documentation
	// These read the messages of libraries, platforms and applications.
	"edge/internal/httpapi/jobapi/jobs.go", "edge/internal/proxy/upstream/http2errors.go",
	"edge/internal/trustedproxy/resolver.go", "queue/internal/raftnode/identity.go",
	"scaler/internal/dockeragent/reconnect.go", "scaler/internal/orchestrator/kube/podcreateerror.go",
	"scaler/internal/orchestrator/kube/routeservices.go", "scaler/internal/orchestrator/kube/runner.go",
	"scaler/internal/triggers/query.go", "shared/printable/errorline.go", "deploy/internal/detect/...",
	"deploy/slimfaas/podlogs.go", "scaler/internal/dockeragent/readiness/slowstart.go",
	"scaler/internal/orchestrator/kube/errors.go", "scaler/internal/dockeragent/engine/projectdir.go",
	"queue/internal/raftnode/hclog.go", "queue/internal/storage/disk/limitlog.go",
}

var (
	searchFunction = regexp.MustCompile(`^strings\.(Contains|HasPrefix|HasSuffix|EqualFold|Index|Cut|CutPrefix)$`)
	messageName    = regexp.MustCompile(`(?i)(detail|reason|message|warning|problem|\.Error\(\))[()]*$`)
	matchFunction  = regexp.MustCompile(`\.(Contains|MatchString|FindString\w*|ReplaceAllString\w*|Replace|ReplaceAll)$`)
	trimFunction   = regexp.MustCompile(`^strings\.(TrimPrefix|TrimSuffix|CutSuffix|Split|SplitN)$`)
	rewriter       = regexp.MustCompile(`\.(DisplayReason|DisplayAwakeReason|DisplayFailure|QualifyCommands)$`)
	sentence       = regexp.MustCompile(`^".*[a-z] [a-z].*"$|^"\. "$|^function\.Reason(Idle|Asleep|PrivatePath)`)
)

// matchesText reports whether a node searches or rewrites a message, or compares something with a sentence.
func matchesText(node ast.Node) bool {
	is := func(pattern *regexp.Regexp, e ast.Expr) bool { return pattern.MatchString(types.ExprString(e)) }
	switch n := node.(type) {
	case *ast.CallExpr:
		switch {
		case is(searchFunction, n.Fun):
			return is(messageName, n.Args[0]) || is(sentence, n.Args[1])
		case is(trimFunction, n.Fun):
			return is(sentence, n.Args[1])
		case is(matchFunction, n.Fun):
			return len(n.Args) > 0 && is(messageName, n.Args[0])
		}
		return is(rewriter, n.Fun)
	case *ast.BinaryExpr:
		return (n.Op == token.EQL || n.Op == token.NEQ) && is(sentence, n.Y)
	case *ast.CaseClause:
		return len(n.List) > 0 && is(sentence, n.List[0])
	}
	return false
}

func TestProgramsDecideByCodes(t *testing.T) {
	forEachNode(t, mayMatchTexts, func(node ast.Node, position token.Position) {
		if matchesText(node) {
			t.Errorf("%s depends on a message; add a code, or list the file in mayMatchTexts if the text is not ours", position)
		}
	})
}

// forEachNode visits the syntax of the product's source files, except those that match one of the patterns in skip.
func forEachNode(t *testing.T, skip []string, visit func(ast.Node, token.Position)) {
	t.Helper()
	positions := token.NewFileSet()
	for _, p := range listPackages(t) {
		if isUnder(p.relativePath(), "integration") || strings.Contains(p.relativePath(), "test") {
			continue
		}
		for _, name := range p.GoFiles {
			if matchesAny(skip, p.relativePath()+"/"+name) || strings.HasSuffix(name, ".pb.go") {
				continue
			}
			file, err := parser.ParseFile(positions, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			for node := range ast.Preorder(file) {
				visit(node, positions.Position(node.Pos()))
			}
		}
	}
}
