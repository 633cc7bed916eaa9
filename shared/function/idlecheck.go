package function

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// IdleCheck is the parsed SlimFaas/IdleCheck annotation: how the scaler finds out whether a replica without
// requests is still working. It has a Path, a CPUBelow or both, and a replica is idle if it passes all of them.
type IdleCheck struct {
	// Path is requested with GET. Only a complete 2xx response can mean idle.
	Path string
	// Port is the replica's port to send the request to. Zero selects the port that receives calls.
	Port    int
	Headers map[string]string
	// Contains, if set, must occur in the response body of an idle replica, and NotContains must not.
	Contains, NotContains string
	Timeout               time.Duration // time limit of one request
	// CPUBelow is the CPU usage, in percent of one core, below which a replica is idle. Zero disables the rule.
	CPUBelow float64
	// MaxDelay is how long a check that keeps failing counts as busy.
	MaxDelay time.Duration
	// HasUnknownField means that a condition may be misspelt and thus missing, so no replica counts as idle.
	HasUnknownField bool
}

const (
	defaultIdleCheckTimeoutSeconds  = 5
	maxIdleCheckTimeoutSeconds      = 60
	defaultIdleCheckMaxDelaySeconds = 60 * 60
	maxCPUPercent                   = 100_000
)

// CPUBelowWarning is the warning for a Kubernetes workload whose idle check has cpuBelow.
const CPUBelowWarning = AnnotationIdleCheck + ".cpuBelow is not supported on Kubernetes, so the function stays " +
	"awake: remove it, and check a path instead"

// hiddenValue replaces a value that may contain a credential in a problem.
const hiddenValue = "(hidden)"

// readIdleCheck reads SlimFaas/IdleCheck, and returns nil if it is absent. Its problems never quote a header value.
func (a annotationSet) readIdleCheck() *IdleCheck {
	text, ok := a.text(AnnotationIdleCheck)
	if !ok {
		return nil
	}
	firstProblem := len(a.diag.problems)
	defer func() { hideHeaderValues(a.diag.problems[firstProblem:]) }()
	s, ok := parseJSONAnnotation(AnnotationIdleCheck, text, a.diag)
	if !ok {
		return nil
	}
	readSeconds := func(name string, defaultSeconds int, b bounds) time.Duration {
		return time.Duration(s.whole(name, defaultSeconds, b)) * time.Second
	}
	check := &IdleCheck{
		Path:        s.text("path", ""),
		Port:        s.whole("port", 0, bounds{1, 65535, ""}),
		Headers:     s.texts("headers"),
		Contains:    s.text("contains", ""),
		NotContains: s.text("notContains", ""),
		CPUBelow:    s.readPercent("cpuBelow"),
		Timeout: readSeconds("timeoutSeconds", defaultIdleCheckTimeoutSeconds,
			bounds{1, maxIdleCheckTimeoutSeconds, "seconds"}),
		MaxDelay: readSeconds("maxDelay", defaultIdleCheckMaxDelaySeconds, atLeast(1, "seconds")),
	}
	s.warnUnknownFields()
	for name := range s.fields {
		check.HasUnknownField = check.HasUnknownField || !s.knownFields[name]
	}
	if check.HasUnknownField {
		a.diag.addWarning("%s has an unknown field, so the function stays awake until that is corrected", AnnotationIdleCheck)
	}
	usesHTTP := check.Port > 0 || len(check.Headers) > 0 || check.Contains != "" || check.NotContains != ""
	switch {
	case check.Path != "" && !isRequestPath(check.Path):
		withoutQuery, _, _ := strings.Cut(check.Path, "?")
		s.reportInvalid("path", withoutQuery, "a path that starts with / and has no spaces")
	case check.Path == "" && usesHTTP:
		s.reportInvalid("path", nil, "a path, because port, headers, contains and notContains apply to its request")
	case check.Path == "" && s.fields["cpuBelow"] == nil:
		s.reportInvalid("path", nil, "a path, cpuBelow or both")
	case check.NotContains != "" && strings.Contains(check.Contains, check.NotContains):
		s.reportInvalid("notContains", check.NotContains, "a text that is not part of contains, or no response means idle")
	}
	return check
}

// hideHeaderValues hides the values of those problems of SlimFaas/IdleCheck that may include a header.
func hideHeaderValues(problems Problems) {
	for i, p := range problems {
		if p.Key == AnnotationIdleCheck || strings.HasPrefix(p.Key, AnnotationIdleCheck+".headers") {
			problems[i].Value = hiddenValue
		}
		// An invalid name may be a whole header line.
		if name, ok := strings.CutPrefix(p.Key, AnnotationIdleCheck+".headers."); ok && !isValidHeaderName(name) {
			problems[i].Key = AnnotationIdleCheck + ".headers"
		}
	}
}

// isRequestPath reports whether path can be the target of a request to a replica.
func isRequestPath(path string) bool {
	return strings.HasPrefix(path, "/") && !strings.HasPrefix(path, "//") &&
		!strings.ContainsFunc(path, func(r rune) bool { return r <= ' ' || r == 0x7f })
}

// readPercent returns the percentage, such as "5%", in the named field, or 0 if it is absent or invalid. The
// percent sign is required, because a bare 0.5 could also mean half a core.
func (s section) readPercent(name string) float64 {
	value, ok := s.get(name)
	if !ok || value == nil {
		return 0
	}
	text, _ := value.(string)
	number, hasSign := strings.CutSuffix(strings.TrimSpace(text), "%")
	percent, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	if !hasSign || err != nil || !(percent > 0 && percent <= maxCPUPercent) {
		s.reportInvalid(name, value, `a percentage of one CPU core above 0, such as "5%%"`)
		return 0
	}
	return percent
}

// String describes when a replica counts as idle. It omits the headers and the query, which may hold credentials.
func (c *IdleCheck) String() string {
	var request, cpu string
	if c.Path != "" {
		request = c.DescribeRequest() + " returns 2xx"
		if c.Contains != "" {
			request += " with " + c.Contains
		}
		if c.NotContains != "" {
			request += " without " + c.NotContains
		}
	}
	if c.CPUBelow > 0 {
		cpu = fmt.Sprintf("CPU usage is below %g%%", c.CPUBelow)
	}
	return strings.Join(slices.DeleteFunc([]string{request, cpu}, func(s string) bool { return s == "" }), ", and ")
}

// DescribeRequest names the check's request without its query, as in "GET /status".
func (c *IdleCheck) DescribeRequest() string {
	path, _, _ := strings.Cut(c.Path, "?")
	return "GET " + abbreviate(path)
}
