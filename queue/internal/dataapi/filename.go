package dataapi

import (
	"cmp"
	"mime"
	"net/url"
	"strings"
	"unicode"
	"unicode/utf8"
)

// parseFileName returns the file name in a Content-Disposition, or "" if there is none. It accepts what clients send in
// practice, beyond RFC 6266: names without quotes, in Latin-1, or escaped by JavaScript's encodeURIComponent.
func parseFileName(disposition string) string {
	_, strictParams, _ := mime.ParseMediaType(disposition)
	name := cmp.Or(
		decodeExtendedValue(parseParameterLeniently(disposition, "filename*")),
		strictParams["filename"],
		parseParameterLeniently(disposition, "filename"),
	)
	if !utf8.ValidString(name) {
		name = decodeLatin1(name)
	}
	return strings.Map(func(c rune) rune {
		if unicode.IsControl(c) {
			return -1
		}
		return c
	}, name)
}

// parseParameterLeniently returns the value of the named parameter, without quotes. The value ends at the
// next semicolon outside of quotes.
func parseParameterLeniently(disposition, name string) string {
	inQuotes, afterBackslash := false, false
	start := 0
	for i, c := range disposition + ";" {
		switch {
		case i == len(disposition) || (c == ';' && !inQuotes):
			key, value, _ := strings.Cut(disposition[start:i], "=")
			words := strings.Fields(key) // the semicolon after "attachment" may be missing
			if len(words) > 0 && strings.EqualFold(words[len(words)-1], name) {
				return strings.Trim(value, `" `)
			}
			start = i + 1
		case afterBackslash:
			afterBackslash = false
		case c == '\\':
			afterBackslash = inQuotes
		case c == '"':
			inQuotes = !inQuotes
		}
	}
	return ""
}

// decodeExtendedValue decodes charset'language'value of RFC 8187. It returns "" for a value that it cannot read.
func decodeExtendedValue(extended string) string {
	parts := strings.SplitN(extended, "'", 3)
	if len(parts) != 3 {
		return ""
	}
	value, err := url.PathUnescape(parts[2])
	if err != nil {
		return ""
	}
	switch strings.ToLower(parts[0]) {
	case "utf-8", "us-ascii":
		return value
	case "iso-8859-1":
		return decodeLatin1(value)
	}
	return ""
}

func decodeLatin1(text string) string {
	runes := make([]rune, len(text))
	for i := range len(text) {
		runes[i] = rune(text[i])
	}
	return string(runes)
}
