package upstream

import (
	"bytes"
	"maps"
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
)

// HeaderDetails is what the parsers lose of a response header, but the caller must see.
type HeaderDetails struct {
	spellings []string // the names for which header.KeepsSpelling is true, as received
	// hasOnlyPragma is set if the header has Pragma but no Cache-Control, which net/http then adds.
	hasOnlyPragma bool
}

// ScanHeader returns the details of the response header at the start of raw. It must run before http.ReadResponse,
// which canonicalizes the names within its buffer.
func ScanHeader(raw []byte) (details HeaderDetails) {
	var hasPragma, hasCacheControl bool
	for line := range bytes.Lines(raw) {
		switch line[0] {
		case 'x', 'X':
			if hasPrefixFold(line, header.KeptSpellingPrefix) {
				name, _, _ := bytes.Cut(line, []byte(":"))
				details.spellings = append(details.spellings, string(name))
			}
		case 'p', 'P':
			hasPragma = hasPragma || hasPrefixFold(line, "pragma:")
		case 'c', 'C':
			hasCacheControl = hasCacheControl || hasPrefixFold(line, "cache-control:")
		case '\r', '\n':
			details.hasOnlyPragma = hasPragma && !hasCacheControl
			return details
		}
	}
	return details
}

func hasPrefixFold(line []byte, prefix string) bool {
	return len(line) >= len(prefix) && bytes.EqualFold(line[:len(prefix)], []byte(prefix))
}

// Restore applies the details to the parsed header. A field that was received in several spellings gets the first.
func (d HeaderDetails) Restore(parsed http.Header) {
	if d.hasOnlyPragma {
		delete(parsed, "Cache-Control")
	}
	if d.spellings == nil {
		return
	}
	restored := make(http.Header, len(d.spellings))
	for _, name := range d.spellings {
		canonical := http.CanonicalHeaderKey(name)
		if values, ok := parsed[canonical]; ok {
			restored[name] = values
			delete(parsed, canonical)
		}
	}
	maps.Copy(parsed, restored)
}
