package manifest

import (
	"slices"
	"strings"
)

// shape is the schema of one value of the manifest. A mapping either has fixed fields, which are matched
// case-insensitively, or accepts any key and requires every value to match valueShape. The exceptions are its
// jsonKeys, which accept any tree.
type shape struct {
	kind        nodeKind
	fields      map[string]*shape
	valueShape  *shape
	jsonKeys    []string
	allowScalar bool              // for kind list: a single string is accepted instead
	isJSON      bool              // any tree is accepted
	hints       map[string]string // advice for unknown keys, by key in lower case without _ and -
}

// lookupField returns the canonical name and the shape of a field, ignoring case.
func (s *shape) lookupField(key string) (string, *shape, bool) {
	for name, fieldShape := range s.fields {
		if strings.EqualFold(name, key) {
			return name, fieldShape, true
		}
	}
	return "", nil, false
}

func (s *shape) accepts(kind nodeKind) bool {
	return s.isJSON || kind == s.kind || (s.allowScalar && kind == scalar)
}

// elementShape returns the shape of a list's items, or of the value of key. It is nil for a mapping with fixed fields.
func (s *shape) elementShape(key string) *shape {
	switch {
	case s.isJSON || slices.Contains(s.jsonKeys, key):
		return &shape{isJSON: true}
	case s.kind == list:
		return stringValue
	}
	return s.valueShape
}

func (s *shape) fieldNames() []string {
	names := make([]string, 0, len(s.fields))
	for name := range s.fields {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// object returns the shape of a mapping with fixed fields.
func object(fields map[string]*shape) *shape { return &shape{kind: mapping, fields: fields} }

// each returns the shape of a mapping with arbitrary keys, whose values all have the given shape.
func each(valueShape *shape) *shape { return &shape{kind: mapping, valueShape: valueShape} }

func (s *shape) withHints(hints map[string]string) *shape {
	s.hints = hints
	return s
}

// The shapes of a single value, of a list of strings that may also be written as one string, and of a mapping
// from strings to strings.
var (
	stringValue  = &shape{kind: scalar}
	stringOrList = &shape{kind: list, allowScalar: true}
	stringMap    = each(stringValue)
)

// root is the schema of the whole manifest. It has the keys of this project's predecessor, SlimFaas for .NET,
// and additions such as `edges`, `scalers` and `tls` in `cluster`.
var root = object(map[string]*shape{
	"schemaVersion": stringValue,
	"name":          stringValue,
	"cluster": object(map[string]*shape{
		"nodes": stringValue, "edges": stringValue, "scalers": stringValue, "tls": stringValue,
		"entrypointPort": stringValue, "nodeHttpPortBase": stringValue,
		"raftPortBase": stringValue, "nodeLogLevel": stringValue,
		"pagePort": stringValue, "nodeH2cPortBase": stringValue, "exposeLogs": stringValue,
	}),
	"processPorts": object(map[string]*shape{"from": stringValue, "to": stringValue}),
	"state":        object(map[string]*shape{"mode": stringValue, "directory": stringValue}),
	"functions": each(object(map[string]*shape{
		"command": stringOrList, "workingDirectory": stringValue, "debugUrl": stringValue, "annotations": annotationMap,
		"environment": stringMap, "environmentFile": stringValue,
		"health": object(map[string]*shape{
			"path": stringValue, "headers": stringMap, "contains": stringValue, "port": stringValue, "tcp": stringValue,
			"none": stringValue, "command": stringOrList,
			"successThreshold": stringValue, "periodSeconds": stringValue, "timeoutSeconds": stringValue,
			"startupTimeoutSeconds": stringValue,
		}),
		"shutdown": object(map[string]*shape{"path": stringValue, "signal": stringValue, "timeoutSeconds": stringValue}),
		"watch":    stringValue,
	}).withHints(functionHints)),
	"jobs": each(object(map[string]*shape{
		"command": stringOrList, "workingDirectory": stringValue, "annotations": annotationMap,
		"environment": stringMap, "environmentFile": stringValue,
		"ttlSecondsAfterFinished": stringValue, "backoffLimit": stringValue, "restartPolicy": stringValue,
		"shutdown":  object(map[string]*shape{"timeoutSeconds": stringValue}),
		"resources": object(map[string]*shape{"requests": stringMap, "limits": stringMap}),
	}).withHints(jobHints)),
	"processes": each(object(map[string]*shape{
		"command": stringOrList, "workingDirectory": stringValue, "environment": stringMap, "environmentFile": stringValue,
		"port": stringValue, "restartPolicy": stringValue, "watch": stringValue,
		"shutdown": object(map[string]*shape{"timeoutSeconds": stringValue}),
	}).withHints(processHints)),
}).withHints(rootHints)
