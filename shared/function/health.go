package function

import (
	"encoding/json"
	"slices"
	"strings"
	"time"
)

// Health describes a readiness probe. It comes from `health:` in a local manifest or from the annotation
// SlimFaas/Health. Kubernetes probes and container health checks are converted to it as well.
type Health struct {
	// Path is requested with GET, and a status from 200 to 399 is a success. If it is empty, a TCP connection
	// suffices.
	Path    string            `json:"Path,omitempty"`
	Headers map[string]string `json:"Headers,omitempty"`
	// Contains, if set, must occur in the first 64 KiB of the response body.
	Contains string `json:"Contains,omitempty"`
	// Port is the port to probe. Zero selects the port that receives calls.
	Port int `json:"Port,omitempty"`
	// None disables probing: a replica is ready as soon as it runs.
	None bool `json:"None,omitempty"`
	// SuccessThreshold is the number of consecutive successes, one per Period, that make a replica ready.
	// Zero means 1.
	SuccessThreshold int           `json:"SuccessThreshold,omitempty"`
	Period           time.Duration `json:"Period,omitempty"`  // time between probes once the replica is ready
	Timeout          time.Duration `json:"Timeout,omitempty"` // time limit of one probe
	// StartupTimeout is how long a process started by the local supervisor may take to become ready before it
	// is replaced.
	StartupTimeout time.Duration `json:"StartupTimeout,omitempty"`
}

// Defaults of Health.
const (
	DefaultHealthPath            = "/health"
	defaultHealthPeriodSeconds   = 1
	defaultHealthTimeoutSeconds  = 2
	defaultStartupTimeoutSeconds = 120
	maxHealthSeconds             = 24 * 60 * 60
	maxSuccessThreshold          = 1000
)

// ReadHealth parses a probe from its decoded YAML or JSON fields, whose values are strings, bools, maps of
// strings, or json.Numbers. The keys of the returned problems are field names.
func ReadHealth(fields map[string]any) (Health, Problems) {
	var diag diagnostics
	health := readHealth(section{fields: fields, knownFields: map[string]bool{}, diag: &diag})
	for i := range diag.problems {
		diag.problems[i].Key = strings.TrimPrefix(diag.problems[i].Key, ".")
	}
	return health, diag.allProblems()
}

// readHealth reads a probe from one JSON or YAML object. Of the section's methods, whole reads an integer
// field, text a string, and texts a map of HTTP headers.
func readHealth(s section) Health {
	readSeconds := func(name string, defaultSeconds int) time.Duration {
		return time.Duration(s.whole(name, defaultSeconds, bounds{1, maxHealthSeconds, "seconds"})) * time.Second
	}
	h := Health{
		Path:             s.text("path", ""),
		Headers:          s.texts("headers"),
		Contains:         s.text("contains", ""),
		Port:             s.whole("port", 0, bounds{1, 65535, ""}),
		None:             s.boolean("none", false),
		SuccessThreshold: s.whole("successThreshold", 1, bounds{1, maxSuccessThreshold, ""}),
		Period:           readSeconds("periodSeconds", defaultHealthPeriodSeconds),
		Timeout:          readSeconds("timeoutSeconds", defaultHealthTimeoutSeconds),
		StartupTimeout:   readSeconds("startupTimeoutSeconds", defaultStartupTimeoutSeconds),
	}
	if h.Path != "" && !isRequestPath(h.Path) {
		s.reportInvalid("path", h.Path, "a path that starts with /")
	}
	usesTCP := s.readTCPProbe(&h)
	usesHTTP := h.Path != "" || len(h.Headers) > 0 || h.Contains != ""
	switch {
	case h.None && (usesTCP || usesHTTP || h.Port > 0 || h.SuccessThreshold > 1):
		s.reportInvalid("none", true, "no other probe setting together with it")
	case usesTCP && usesHTTP:
		s.reportInvalid("tcp", true, "no path, headers or contains together with it, because those are for HTTP probes")
	case !usesTCP && !h.None && h.Path == "":
		h.Path = DefaultHealthPath
	}
	s.warnUnknownFields()
	return h
}

// readTCPProbe reports whether the field "tcp" selects a TCP probe. The field is a bool or a port, which is
// stored in h.
func (s section) readTCPProbe(h *Health) bool {
	value, ok := s.get("tcp")
	if !ok || value == nil {
		return false
	}
	if enabled, ok := value.(bool); ok {
		return enabled
	}
	port, ok := parseIntValue(value, bounds{1, 65535, ""})
	if !ok {
		s.reportInvalid("tcp", value, "true, or a port from 1 to 65535")
		return false
	}
	h.Port = port
	return true
}

// texts reads the named field as a map of strings, which must be valid HTTP header names and values. Numbers
// are converted to strings.
func (s section) texts(name string) map[string]string {
	inner, ok := s.section(name)
	if !ok {
		return nil
	}
	headers := make(map[string]string, len(inner.fields))
	for key, value := range inner.fields {
		text, ok := value.(string)
		if number, isNumber := value.(json.Number); isNumber {
			text, ok = number.String(), true
		}
		if !ok || strings.ContainsAny(text, "\r\n\x00") || !isValidHeaderName(key) {
			inner.reportInvalid(key, value, "a valid header name, and a value that is a single-line string")
			continue
		}
		headers[key] = text
	}
	return headers
}

// isValidHeaderName reports whether name is a token as defined by RFC 9110.
func isValidHeaderName(name string) bool {
	const punctuation = "!#$%&'*+-.^_`|~"
	return name != "" && !slices.ContainsFunc([]byte(name), func(c byte) bool {
		return !((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
			strings.IndexByte(punctuation, c) >= 0)
	})
}
