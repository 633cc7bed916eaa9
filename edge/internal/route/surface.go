package route

import "strings"

// Surface describes the edge's public HTTP API: one line for each implemented route and method, with who may
// call it, and one for each endpoint label in the metrics. Package surface compares this list between
// releases to detect incompatible changes.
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
		if p.metricsLabel != "" {
			lines = append(lines, "endpoint "+p.metricsLabel)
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
	switch {
	case p.operator:
		return "operators"
	case p.requiresKey:
		return "callers with a key, where keys are asked for"
	case p.accessesData:
		return "callers who may use data"
	case p.accessesStreams:
		return "callers who may use streams"
	case p.callsFunction:
		return "callers of the function"
	}
	return "everybody"
}
