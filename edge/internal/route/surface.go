package route

import (
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/access"
)

// Surface returns one line for each implemented route and method, with who may call it. The OpenAPI document is
// generated from these lines.
func Surface() (lines []string) {
	for i := range patterns {
		p := &patterns[i]
		if p.family == NotBuilt {
			continue
		}
		methods := p.methods
		if p.anyOtherMethod {
			methods = append([]string{"*"}, methods...)
		}
		for _, method := range methods {
			lines = append(lines, "route "+method+" "+p.pathWithPlaceholders()+" | "+p.describeAllowedCallers())
		}
	}
	return lines
}

// pathWithPlaceholders returns the pattern's path, with {} for each parameter, and a final /… if any subpath may
// follow.
func (p *pattern) pathWithPlaceholders() string {
	path := "/" + p.literal
	if p.second != "" {
		path += "/" + p.second
	}
	path += strings.Repeat("/{}", p.params)
	if p.suffix != "" {
		path += "/" + p.suffix
	}
	if p.tail {
		path += "/…"
	}
	return path
}

func (p *pattern) describeAllowedCallers() string {
	switch p.action {
	case access.Operate:
		return "operators"
	case access.Publish, access.Wake, access.ManageRuns, access.StartRuns:
		return "callers with a key, where keys are asked for"
	case access.ReadMetrics:
		return "internal callers"
	case access.UseData:
		return "callers who may use data"
	case access.UseStreams:
		return "callers who may use streams"
	case access.Call:
		return "callers of the function"
	default:
		return "everybody"
	}
}
