package apikey

import (
	"encoding/base64"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

const (
	// These patterns match the names of digest algorithms, and those of all hash schemes including the
	// digests.
	digestNamePattern = `(s?sha-?\d+|s?md-?[45]|blake-?[23][bs]?|ripemd-?\d*|keccak-?\d*)`
	hashSchemePattern = `(s?sha|argon2\w*|bcrypt|scrypt|yescrypt|pbkdf2|crypt|hmac|hash(ed)?|whirlpool|` +
		digestNamePattern + `)`
)

// hashFormatRegexp matches text that looks like a password hash, because it begins or ends with the name or
// identifier of a hash scheme.
var hashFormatRegexp = lazyregexp.MustCompile(`(?i)^["'<(\[]?(` + strings.Join([]string{
	`\$[a-z0-9,=_-]{1,32}\$`,     // crypt(3) and PHC: $2b$, $argon2id$
	`\{[a-z][a-z0-9._-]{1,31}\}`, // LDAP, Dovecot and Spring: {SHA}, {bcrypt}
	// Django, Werkzeug and PostgreSQL: pbkdf2_sha256$, SCRAM-SHA-256$
	`(\w+[_-])*` + hashSchemePattern + `([_/-]\w+)*[$:=({#|;]`,
	digestNamePattern + `[^a-z0-9].{22}`,     // Subresource Integrity: sha256-
	`(md5|sha1|sha256|sha512)[0-9a-f]{32,}$`, // PostgreSQL
	`\*[0-9a-f]{40}$`,                        // MySQL
	// a hash followed by the name of its algorithm
	`.{22,}[$:.=]` + digestNamePattern + `$`,
}, "|") + `)`)

// trimHolderName removes the punctuation that separates a holder's name from its key.
func trimHolderName(field string) string {
	const separators = ":,;"
	return strings.TrimRight(userinput.Unquote(strings.TrimRight(field, separators)), separators)
}

// entrySkipReason returns why a line of the key file must be skipped, or "" if the line is valid. firstField
// is the holder's name before punctuation was trimmed. A hash in an unsupported format must not be accepted
// as a plain key, because anyone who can read the file could then authenticate with it.
func entrySkipReason(firstField, name, key string) string {
	_, keyIsHashed := cutHashPrefix(key)
	_, startsWithHash := cutHashPrefix(firstField)
	switch {
	case name == "" || isHexSHA256(name) || startsWithHash ||
		(strings.ContainsAny(name, "$:=({") && hashFormatRegexp.MatchString(name)):
		return "expected a name, followed by a key or by sha256: and the key's hash"
	case !keyIsHashed && hashFormatRegexp.MatchString(key) && !isBase64(key):
		return "the value looks like a hash in an unsupported format; write the key itself, or sha256: " +
			"and the 64 hexadecimal digits of its SHA-256"
	}
	return ""
}

func isBase64(text string) bool {
	_, err := base64.StdEncoding.DecodeString(text)
	return err == nil
}
