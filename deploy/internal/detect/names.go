package detect

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"
)

const (
	// minNameLength is the length below which a generated name gets a suffix, so that "ui" becomes "ui-app".
	minNameLength = 3
	maxNameLength = 63 // the limit for a label of a host name
)

// defaultName derives the application's name from package.json, or else from the directory.
func (pr project) defaultName() string {
	var p struct {
		Name any `json:"Name"`
	}
	_ = json.Unmarshal([]byte(pr.readFile("package.json")), &p) // the Node detector reports syntax errors
	packageName := asString(p.Name)
	if _, unscoped, ok := strings.CutLast(packageName, "/"); ok {
		packageName = unscoped // @scope/name
	}
	if name := toHostLabel(packageName); name != "" {
		return padShortName(name, "-app")
	}
	if name := toHostLabel(filepath.Base(pr.dir)); name != "" {
		return padShortName(name, "-app")
	}
	return "my-app"
}

// toHostLabel converts text to a label of a host name. It returns "" if text has no ASCII letter or digit,
// even after removing accents.
func toHostLabel(text string) string {
	var b strings.Builder
	for _, c := range norm.NFKD.String(text) {
		c = unicode.ToLower(c)
		switch {
		case (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9'):
			b.WriteRune(c)
		case unicode.Is(unicode.Mn, c): // drop combining accents
		case b.Len() > 0 && !strings.HasSuffix(b.String(), "-"):
			b.WriteByte('-')
		}
		if b.Len() >= maxNameLength {
			break
		}
	}
	return strings.Trim(b.String(), "-")
}

// padShortName appends suffix to a name that is shorter than minNameLength.
func padShortName(name, suffix string) string {
	if len(name) < minNameLength {
		return name + suffix
	}
	return name
}

// nameSet holds the names that are already used in the manifest that is being generated.
type nameSet map[string]bool

// addUnique adds name to the set and returns it, with a number appended if it was taken.
func (n nameSet) addUnique(name string) string {
	uniqueName := name
	for i := 2; n[uniqueName]; i++ {
		suffix := fmt.Sprintf("-%d", i)
		uniqueName = strings.TrimRight(name[:min(len(name), maxNameLength-len(suffix))], "-") + suffix
	}
	n[uniqueName] = true
	return uniqueName
}
