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
	minName = 3
	maxName = 63 // as a label of a host name
)

// name is that of the application: what package.json says, else the folder's.
func (f folder) name() string {
	var p struct {
		Name any `json:"Name"`
	}
	_ = json.Unmarshal([]byte(f.read("package.json")), &p) // whoever starts it will say what is wrong
	said := word(p.Name)
	if at := strings.LastIndex(said, "/"); at >= 0 {
		said = said[at+1:] // @scope/name
	}
	if name := label(said); name != "" {
		return long(name, "-app")
	}
	if name := label(filepath.Base(f.dir)); name != "" {
		return long(name, "-app")
	}
	return "my-app"
}

// label makes the best of a text that can be a label of a host name. It is empty when there is no letter or digit of
// ASCII in it.
func label(text string) string {
	var b strings.Builder
	for _, c := range norm.NFKD.String(text) {
		c = unicode.ToLower(c)
		switch {
		case c >= 'a' && c <= 'z' || c >= '0' && c <= '9':
			b.WriteRune(c)
		case unicode.Is(unicode.Mn, c): // the accent of the letter before it
		case b.Len() > 0 && !strings.HasSuffix(b.String(), "-"):
			b.WriteByte('-')
		}
		if b.Len() >= maxName {
			break
		}
	}
	return strings.Trim(b.String(), "-")
}

// long adds to a name that is too short to be one.
func long(name, more string) string {
	if len(name) < minName {
		return name + more
	}
	return name
}

// names gives out names that nobody has yet.
type names map[string]bool

func (n names) free(name string) string {
	out := name
	for i := 2; n[out]; i++ {
		number := fmt.Sprintf("-%d", i)
		out = strings.TrimRight(name[:min(len(name), maxName-len(number))], "-") + number
	}
	n[out] = true
	return out
}
