package main

import (
	"fmt"
	"go/parser"
	"go/token"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

var generatedMarker = regexp.MustCompile(`(?m)^// Code generated .* DO NOT EDIT\.$`)

// checkPackageComments returns a finding for each hand-written package that has no package comment.
func (r *repository) checkPackageComments() []string {
	hasCommentByDir := map[string]bool{}
	for name, text := range r.contents {
		if !strings.HasSuffix(name, ".go") || generatedMarker.MatchString(text) {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.PackageClauseOnly|parser.ParseComments)
		dir := path.Dir(name)
		hasCommentByDir[dir] = hasCommentByDir[dir] || err == nil && file.Doc != nil
	}
	var findings []string
	for _, dir := range slices.Sorted(maps.Keys(hasCommentByDir)) {
		if !hasCommentByDir[dir] {
			findings = append(findings, fmt.Sprintf("%s: the package has no comment that says what it is for", dir))
		}
	}
	return findings
}
