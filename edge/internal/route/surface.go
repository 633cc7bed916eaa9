package route

import "strings"

// Surface lists the implemented routes and who may call them, for the compatibility check of package surface.
func Surface() (lines []string) {
	for i := range patterns {
		p := &patterns[i]
		if p.family == NotBuilt || p.family == StatusStream {
			continue
		}
		methods := p.methods
		if p.anyOtherMethod {
			methods = append([]string{"*"}, methods...)
		}
		for _, method := range methods {
			lines = append(lines, "route "+method+" "+p.pathTemplate()+" | "+p.audience())
		}
		if p.endpoint != "" {
			lines = append(lines, "endpoint "+p.endpoint)
		}
	}
	return lines
}

// pathTemplate returns the pattern's path, with {} for each parameter and … for a tail.
func (p *pattern) pathTemplate() string {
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

func (p *pattern) audience() string {
	switch {
	case p.operator:
		return "operators"
	case p.keyed:
		return "callers with a key, where keys are asked for"
	case p.data:
		return "callers who may use data"
	case p.function:
		return "callers of the function"
	}
	return "everybody"
}
