package route

import "strings"

// Surface lists the routes for package surface, with who may call them. Routes that are not built are left out.
func Surface() (facts []string) {
	for i := range patterns {
		p := &patterns[i]
		if p.family == NotBuilt || p.family == StatusStream {
			continue
		}
		methods := p.methods
		if p.any {
			methods = append([]string{"*"}, methods...)
		}
		for _, method := range methods {
			facts = append(facts, "route "+method+" "+p.path()+" | "+p.who())
		}
		if p.endpoint != "" {
			facts = append(facts, "endpoint "+p.endpoint)
		}
	}
	return facts
}

// path has {} for a name, and … for whatever may follow.
func (p *pattern) path() string {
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

func (p *pattern) who() string {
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
