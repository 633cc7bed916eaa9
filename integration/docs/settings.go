package main

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// topic is a heading of the page of settings, with a pattern for the names of the settings below it.
type topic struct {
	title string
	names *regexp.Regexp
}

// topics is in the order of the page. A setting belongs to the first topic that matches, and the last matches all.
var topics = []topic{
	{"Addresses and ports", regexp.MustCompile(`_(ADDRESS|ADVERTISE|PORTS?)$|^ASPNETCORE_`)},
	{"Cluster", regexp.MustCompile(`_(NAME|QUEUE_API|BUS_URLS|MEMBERS|JOIN|REJOIN|ELECTION_TIMEOUT)$`)},
	{"TLS and secrets", regexp.MustCompile(`_(TLS|SECRETS|INSECURE)`)},
	{"Access control", regexp.MustCompile(`TRUST|CIDRS|KEYS_FILE|KEYLESS|HOSTS|AGENTS|ORIGIN|VISIBILITY|INTERNAL`)},
	{"Platform", regexp.MustCompile(`ORCHESTRATOR|SOCKET|NAMESPACE|KUBE|DOCKER|JOBS`)},
	{"Connections and sync calls", regexp.MustCompile(
		`^EDGE_(MAX_(CONNECTIONS|UPGRADED|POLLS|HEADER|URI|BODY|STALLED)|CALLER|IDLE|PARKED|WAITING)`)},
	{"Async calls and events", regexp.MustCompile(
		`ASYNC|DELIVER|EVENT_(MAX|CONCURRENCY)|UNFINISHED|SHARE|HISTORY|DEAD|IDEMPOTENCY|UPLOAD`)},
	{"Storage", regexp.MustCompile(`DATA_DIR|STORE|STREAM|STATS|DISK|WRITE|FILE_TRANSFERS`)},
	{"Workers", regexp.MustCompile(`WORKERS|DEPARTED`)},
	{"Load shedding", regexp.MustCompile(`RATE_LIMIT`)},
	{"Scaling and draining", regexp.MustCompile(`DRAIN|SCALE_MAX|VANISHED`)},
	{"Logs and monitoring", regexp.MustCompile(`LOG|METRICS|PROFILE|FRONT`)},
	{"Tuning", regexp.MustCompile(`FAST_LANE|EVENT_LOOP`)},
	{"Other settings", regexp.MustCompile(``)},
}

// settingsTablePattern matches a table that a program's config-doc command prints.
var settingsTablePattern = regexp.MustCompile(`(?m)^\| name \| type \|.*\n(\|.*\n)+`)

// arrangeSettings splits each table of settings in a page into one table per topic. Scripts read the other cells, so
// it changes only the descriptions.
func arrangeSettings(page string) string {
	return settingsTablePattern.ReplaceAllStringFunc(page, func(table string) string {
		rows := make([]string, len(topics))
		for _, row := range slices.Collect(strings.Lines(table))[2:] {
			cells := strings.Split(row, " | ")
			name := strings.Trim(cells[0], "|` ")
			if strings.HasSuffix(name, "_BYTES") || strings.HasSuffix(name, "_BODY") {
				cells[3] += describeDefaultSize(strings.Trim(cells[2], "`"))
			}
			index := slices.IndexFunc(topics, func(t topic) bool { return t.names.MatchString(name) })
			rows[index] += strings.Join(cells, " | ")
		}
		var sections []string
		for i, t := range topics {
			if rows[i] != "" {
				sections = append(sections, "### "+t.title+
					"\n\n| Name | Type | Default | Description | Also read from |\n|---|---|---|---|---|\n"+rows[i])
			}
		}
		return strings.Join(sections, "\n")
	})
}

// describeDefaultSize returns a sentence with a size in the largest unit that divides it, or "" if none does.
func describeDefaultSize(byteCount string) (sentence string) {
	size, err := strconv.ParseInt(byteCount, 10, 64)
	if err != nil || size == 0 {
		return ""
	}
	for _, unit := range []string{"KiB", "MiB", "GiB"} {
		if size%1024 != 0 {
			break
		}
		size /= 1024
		sentence = fmt.Sprintf(" The default is %d %s.", size, unit)
	}
	return sentence
}
