package components

import "regexp"

var quotedNamePattern = regexp.MustCompile("`(\\w+)`")

// legacySettingNames returns the names in the output of config-doc, for a program of an older release, which lacks the
// subcommand setting-names.
func legacySettingNames(doc string) (names []string) {
	for _, match := range quotedNamePattern.FindAllStringSubmatch(doc, -1) {
		names = append(names, match[1])
	}
	return names
}
