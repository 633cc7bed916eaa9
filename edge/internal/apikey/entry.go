package apikey

import (
	"encoding/base64"
	"regexp"
	"strings"

	"github.com/slimfaas/slimfaas/shared/typed"
)

const (
	digestNames = `(s?sha-?\d+|s?md-?[45]|blake-?[23][bs]?|ripemd-?\d*|keccak-?\d*)`
	schemeNames = `(s?sha|argon2\w*|bcrypt|scrypt|yescrypt|pbkdf2|crypt|hmac|hash(ed)?|whirlpool|` + digestNames + `)`
)

// hashMarker matches text that begins or ends with the marker of a hash scheme.
var hashMarker = regexp.MustCompile(`(?i)^["'<(\[]?(` + strings.Join([]string{
	`\$[a-z0-9,=_-]{1,32}\$`,     // crypt(3) and PHC: $2b$, $argon2id$
	`\{[a-z][a-z0-9._-]{1,31}\}`, // LDAP, Dovecot and Spring: {SHA}, {bcrypt}
	// Django, Werkzeug and PostgreSQL: pbkdf2_sha256$, SCRAM-SHA-256$
	`(\w+[_-])*` + schemeNames + `([_/-]\w+)*[$:=({#|;]`,
	digestNames + `[^a-z0-9].{22}`,           // Subresource Integrity: sha256-
	`(md5|sha1|sha256|sha512)[0-9a-f]{32,}$`, // PostgreSQL
	`\*[0-9a-f]{40}$`,                        // MySQL
	`.{22,}[$:.=]` + digestNames + `$`,
}, "|") + `)`)

// holderName removes the punctuation that separates a holder's name from its key.
func holderName(field string) string {
	const separators = ":,;"
	return strings.TrimRight(typed.Text(strings.TrimRight(field, separators)), separators)
}

// checkEntry returns why a line must be skipped, or "" if it is valid. firstField is the name as written.
// A hash must never work as a plain key, because whoever can read the file could then present it.
func checkEntry(firstField, name, key string) string {
	_, hashed := cutHashPrefix(key)
	_, hashFirst := cutHashPrefix(firstField)
	switch {
	case name == "" || isHash(name) || hashFirst || strings.ContainsAny(name, "$:=({") && hashMarker.MatchString(name):
		return "expected the name of a holder first, and then a key or sha256: and its hash"
	case !hashed && hashMarker.MatchString(key) && !isBase64(key):
		return "the value looks like a hash in an unsupported format; write the key itself, or sha256: " +
			"and the 64 hexadecimal digits of its SHA-256"
	}
	return ""
}

func isBase64(text string) bool {
	_, err := base64.StdEncoding.DecodeString(text)
	return err == nil
}
