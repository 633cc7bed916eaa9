package policy

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var (
	logMethod     = regexp.MustCompile(`(?i)log(ger)?(\(\))?\.(Debug|Info|Warn|Error|With)$`)
	attributeFunc = regexp.MustCompile(`^slog\.(Any|Bool|Duration|Float64|Int|Int64|String|Time|Uint64)$`)
)

// keysOfEveryLine returns the keys that slog and the programs add to each line that a file logs.
func keysOfEveryLine(file string) []string {
	keys := []string{"time", "level", "msg"}
	isShared := strings.Contains(file, "/shared/")
	if isShared || (strings.Contains(file, "/edge/") && !strings.HasSuffix(file, "/edge/internal/app/app.go")) {
		keys = append(keys, "edge")
	}
	if isShared || strings.Contains(file, "/scaler/internal/") {
		keys = append(keys, "node")
	}
	return keys
}

// logKeys returns the literal keys in a call of a logger or of an attribute's constructor.
func logKeys(call *ast.CallExpr) (keys []string) {
	args := call.Args
	switch name := types.ExprString(call.Fun); {
	case len(args) == 0:
	case attributeFunc.MatchString(name):
		args = args[:1]
	case !logMethod.MatchString(name):
		return nil
	case !strings.HasSuffix(name, ".With"):
		args = args[1:] // the message
	}
	for i := 0; i < len(args); i += 2 {
		if literal, ok := args[i].(*ast.BasicLit); ok {
			key, _ := strconv.Unquote(literal.Value)
			keys = append(keys, key)
		}
	}
	return keys
}

// A JSON parser keeps one value of a key, so a second "level" would hide a line's severity.
func TestLogLinesHaveNoDuplicateKeys(t *testing.T) {
	forEachNode(t, nil, func(node ast.Node, position token.Position) {
		call, ok := node.(*ast.CallExpr)
		if !ok {
			return
		}
		taken := keysOfEveryLine(position.Filename)
		for _, key := range logKeys(call) {
			if slices.Contains(taken, key) {
				t.Errorf("%s logs the key %q, want one that is not in %q", position, key, taken)
			}
			taken = append(taken, key)
		}
	})
}
