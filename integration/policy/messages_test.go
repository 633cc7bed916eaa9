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
}

var (
	searchFunction = regexp.MustCompile(`^strings\.(Contains|HasPrefix|HasSuffix|EqualFold|Index|Cut|CutPrefix)$`)
	messageName    = regexp.MustCompile(`(?i)(detail|reason|message|warning|problem|\.Error\(\))[()]*$`)
	sentence       = regexp.MustCompile(`^".*[a-z] [a-z].*"$|^function\.Reason(Idle|Asleep|PrivatePath)`)
)

// matchesText reports whether a node searches a message, or compares something with a sentence.
func matchesText(node ast.Node) bool {
	is := func(pattern *regexp.Regexp, e ast.Expr) bool { return pattern.MatchString(types.ExprString(e)) }
	switch n := node.(type) {
	case *ast.CallExpr:
		return is(searchFunction, n.Fun) && (is(messageName, n.Args[0]) || is(sentence, n.Args[1]))
	case *ast.BinaryExpr:
		return (n.Op == token.EQL || n.Op == token.NEQ) && is(sentence, n.Y)
	case *ast.CaseClause:
		return len(n.List) > 0 && is(sentence, n.List[0])
	}
	return false
}

func TestProgramsDecideByCodes(t *testing.T) {
	positions := token.NewFileSet()
	for _, p := range listPackages(t) {
		if isUnder(p.relativePath(), "integration") || strings.Contains(p.relativePath(), "test") {
			continue
		}
		for _, name := range p.GoFiles {
			if matchesAny(mayMatchTexts, p.relativePath()+"/"+name) || strings.HasSuffix(name, ".pb.go") {
				continue
			}
			file, err := parser.ParseFile(positions, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			for node := range ast.Preorder(file) {
				if matchesText(node) {
					t.Errorf("%s depends on a message; add a code, or list the file in mayMatchTexts if the text is not ours",
						positions.Position(node.Pos()))
				}
			}
		}
	}
}
