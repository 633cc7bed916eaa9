package main

import (
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/shared/function"
)

// A fieldFinder lists the fields of a JSON annotation. The parser has no table of them, but it warns about each field
// that it does not know, so the finder offers it candidates.
type fieldFinder struct {
	annotation string
	candidates []string
}

// unknownObject is an object that the parser warns about wherever it expects an object.
const (
	unknownName   = "noSuchField"
	unknownObject = `{"` + unknownName + `":0}`
)

// findFields returns the paths of the fields of a JSON annotation, such as Triggers[].Query. An object is represented
// by its fields. It returns nothing for an annotation that is no JSON object.
func findFields(annotation string, candidates []string) (paths []string) {
	finder := fieldFinder{annotation: annotation, candidates: candidates}
	if !finder.isUnknown(unknownObject, "."+unknownName) {
		return nil
	}
	for _, path := range finder.findInObject("", func(object string) string { return object }) {
		paths = append(paths, strings.ReplaceAll(path[1:], "[0]", "[]"))
	}
	return paths
}

// findInObject returns the fields below the object at path. wrap embeds that object in a value of the annotation.
func (f fieldFinder) findInObject(path string, wrap func(object string) string) (paths []string) {
	for _, name := range f.candidates {
		field := path + "." + name
		withValue := func(value string) string { return wrap(`{"` + name + `":` + value + `}`) }
		withItem := func(item string) string { return withValue("[" + item + "]") }
		switch {
		case f.isUnknown(withValue("null"), field):
		case f.isUnknown(withValue(unknownObject), field+"."+unknownName):
			paths = append(paths, f.findInObject(field, withValue)...)
		case f.isUnknown(withItem(unknownObject), field+"[0]."+unknownName):
			paths = append(paths, f.findInObject(field+"[0]", withItem)...)
		default:
			paths = append(paths, field)
		}
	}
	return paths
}

// isUnknown reports whether the parser warns that the annotation's value has an unknown field at path.
func (f fieldFinder) isUnknown(value, path string) bool {
	warnings := function.Warnings("shop", map[string]string{f.annotation: value})
	return slices.ContainsFunc(warnings, func(warning string) bool {
		return strings.HasPrefix(warning, "unknown field "+f.annotation+path+" ")
	})
}
