package health

import (
	"fmt"
	"strings"
	"time"
)

// listed names the first few of at least one name.
func listed(names []string) string {
	const most = 3
	last := len(names) - 1
	switch {
	case last == 0:
		return names[0]
	case last > most:
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names[:last], ", ") + " and " + names[last]
}

// lasting is a duration as people say it.
func lasting(d time.Duration) string {
	switch {
	case d >= 90*time.Second:
		return fmt.Sprintf("%.0f min", d.Minutes())
	case d >= time.Second:
		return fmt.Sprintf("%.0f s", d.Seconds())
	}
	return "less than a second"
}

// quoting ends a sentence with the words of another program, which may be many. Empty: there are no such words.
func quoting(beginning, words string) string {
	const most = 400 // bytes
	switch {
	case words == "":
		return ""
	case len(words) > most:
		return beginning + strings.ToValidUTF8(words[:most], "") + " …"
	}
	return beginning + strings.TrimRight(words, ". \n") + "."
}
