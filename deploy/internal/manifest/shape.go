package manifest

import (
	"slices"
	"strings"
)

// shape is the schema of one value of the manifest. A mapping either has fixed fields, which are matched
// case-insensitively, or accepts any key and requires every value to match each.
type shape struct {
	kind        nodeKind
	fields      map[string]*shape
	each        *shape
	allowScalar bool              // a single string is accepted in place of the list
	hints       map[string]string // for unknown keys; see keyHints
}

// lookupField returns the canonical name and the shape of a field, ignoring case.
func (s *shape) lookupField(key string) (string, *shape, bool) {
	for name, inner := range s.fields {
		if strings.EqualFold(name, key) {
			return name, inner, true
		}
	}
	return "", nil, false
}

func (s *shape) fieldNames() []string {
	names := make([]string, 0, len(s.fields))
	for name := range s.fields {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// object returns the shape of a mapping with fixed fields, and each that of a mapping with arbitrary keys.
func object(fields map[string]*shape) *shape { return &shape{kind: mapping, fields: fields} }
func each(inner *shape) *shape               { return &shape{kind: mapping, each: inner} }

func (s *shape) withHints(hints map[string]string) *shape {
	s.hints = hints
	return s
}

// The shapes of a string, a list of strings, and a mapping of strings.
var (
	text  = &shape{kind: scalar}
	texts = &shape{kind: list, allowScalar: true}
	words = each(text)
)

// root is the schema of the whole manifest: the keys of SlimFaas for .NET, and additions such as `edges`,
// `scalers` and `tls` in `cluster`.
var root = object(map[string]*shape{
	"schemaVersion": text,
	"name":          text,
	"cluster": object(map[string]*shape{
		"nodes": text, "edges": text, "scalers": text, "tls": text, "entrypointPort": text, "nodeHttpPortBase": text,
		"raftPortBase": text, "nodeLogLevel": text,
		"pagePort": text,
	}),
	"processPorts": object(map[string]*shape{"from": text, "to": text}),
	"state":        object(map[string]*shape{"mode": text, "directory": text}),
	"functions": each(object(map[string]*shape{
		"command": texts, "workingDirectory": text, "debugUrl": text, "annotations": words,
		"environment": words, "environmentFile": text,
		"health": object(map[string]*shape{
			"path": text, "headers": words, "contains": text, "port": text, "tcp": text, "none": text,
			"successThreshold": text, "periodSeconds": text, "timeoutSeconds": text, "startupTimeoutSeconds": text,
		}),
		"shutdown": object(map[string]*shape{"path": text, "timeoutSeconds": text}),
	}).withHints(functionHints)),
	"jobs": each(object(map[string]*shape{
		"command": texts, "workingDirectory": text, "annotations": words,
		"environment": words, "environmentFile": text,
		"ttlSecondsAfterFinished": text, "backoffLimit": text, "restartPolicy": text,
		"shutdown":  object(map[string]*shape{"timeoutSeconds": text}),
		"resources": object(map[string]*shape{"requests": words, "limits": words}),
	}).withHints(jobHints)),
	"processes": each(object(map[string]*shape{
		"command": texts, "workingDirectory": text, "environment": words, "environmentFile": text,
		"port": text, "restartPolicy": text,
		"shutdown": object(map[string]*shape{"timeoutSeconds": text}),
	}).withHints(processHints)),
}).withHints(rootHints)
