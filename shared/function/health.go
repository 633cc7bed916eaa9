package function

import (
	"encoding/json"
	"slices"
	"strings"
	"time"
)

// Health says how a replica is asked whether it is ready: in local manifests `health:`, elsewhere the annotation SlimFaas/Health. Probes of
// Kubernetes and health checks of containers are stated as one, too.
type Health struct {
	// Path is asked with GET, and an answer from 200 to 399 is a good one. Empty: a port that takes connections is enough.
	Path    string            `json:"Path,omitempty"`
	Headers map[string]string `json:"Headers,omitempty"`
	// Contains is a text that the answer's body must have in its first 64 KiB. Empty: any body will do.
	Contains string `json:"Contains,omitempty"`
	// Port that is asked. 0: the one that calls go to.
	Port int `json:"Port,omitempty"`
	// None: nothing is asked, and the replica is ready when it runs.
	None bool `json:"None,omitempty"`
	// SuccessThreshold is how many good answers in a row, one each Period, make a replica ready. 0 is as 1.
	SuccessThreshold int           `json:"SuccessThreshold,omitempty"`
	Period           time.Duration `json:"Period,omitempty"`  // between two questions once ready
	Timeout          time.Duration `json:"Timeout,omitempty"` // of one question
	// StartupTimeout is how long a process of a local stack may be without readiness before it is replaced.
	StartupTimeout time.Duration `json:"StartupTimeout,omitempty"`
}

// Defaults of Health.
const (
	DefaultHealthPath     = "/health"
	defaultHealthPeriod   = 1   // seconds
	defaultHealthTimeout  = 2   // seconds
	defaultStartupTimeout = 120 // seconds
	mostHealthSeconds     = 24 * 60 * 60
	mostSuccesses         = 1000
)

// DefaultHealth is asked for where nothing is said.
func DefaultHealth() Health {
	health, _ := ReadHealth(nil)
	return health
}

// ReadHealth reads the members that users write, in YAML or in JSON: texts, bools, maps of texts, and numbers as json.Number. The keys of
// problems are names of members.
func ReadHealth(members map[string]any) (Health, Problems) {
	var r report
	health := readHealth(section{members: members, asked: map[string]bool{}, report: &r})
	for i := range r.problems {
		r.problems[i].Key = strings.TrimPrefix(r.problems[i].Key, ".")
	}
	return health, r.all()
}

func readHealth(s section) Health {
	seconds := func(name string, absent int) time.Duration {
		return time.Duration(s.whole(name, absent, bounds{1, mostHealthSeconds, "seconds"})) * time.Second
	}
	h := Health{
		Path: s.text("path", ""), Headers: s.texts("headers"), Contains: s.text("contains", ""),
		Port: s.whole("port", 0, bounds{1, 65535, ""}), None: s.boolean("none", false),
		SuccessThreshold: s.whole("successThreshold", 1, bounds{1, mostSuccesses, ""}),
		Period:           seconds("periodSeconds", defaultHealthPeriod), Timeout: seconds("timeoutSeconds", defaultHealthTimeout),
		StartupTimeout: seconds("startupTimeoutSeconds", defaultStartupTimeout),
	}
	if h.Path != "" && (!strings.HasPrefix(h.Path, "/") || strings.HasPrefix(h.Path, "//") || strings.ContainsFunc(h.Path, func(r rune) bool { return r <= ' ' || r == 0x7f })) {
		s.wrong("path", h.Path, "a path that starts with /")
	}
	tcp := s.tcp(&h)
	asksHTTP := h.Path != "" || len(h.Headers) > 0 || h.Contains != ""
	switch {
	case h.None && (tcp || asksHTTP || h.Port > 0 || h.SuccessThreshold > 1):
		s.wrong("none", true, "nothing else beside it that would be asked")
	case tcp && asksHTTP:
		s.wrong("tcp", true, "no path, headers or contains beside it: these ask by HTTP")
	case !tcp && !h.None && h.Path == "":
		h.Path = DefaultHealthPath
	}
	s.done()
	return h
}

// tcp is true, false, or the port that is asked.
func (s section) tcp(h *Health) bool {
	value, ok := s.get("tcp")
	if !ok || value == nil {
		return false
	}
	if yes, ok := value.(bool); ok {
		return yes
	}
	port, ok := wholeOf(value, bounds{1, 65535, ""})
	if !ok {
		s.wrong("tcp", value, "true, or a port from 1 to 65535")
		return false
	}
	h.Port = port
	return true
}

// texts is an object of texts; numbers and bools count as what is written.
func (s section) texts(name string) map[string]string {
	inner, ok := s.section(name)
	if !ok {
		return nil
	}
	all := make(map[string]string, len(inner.members))
	for key, value := range inner.members {
		text, ok := value.(string)
		if number, isNumber := value.(json.Number); isNumber {
			text, ok = number.String(), true
		}
		if !ok || strings.ContainsAny(text, "\r\n\x00") || !validHeader(key) {
			inner.wrong(key, value, "a name of a header and its value, a text on one line")
			continue
		}
		all[key] = text
	}
	return all
}

// validHeader: a token of RFC 9110.
func validHeader(name string) bool {
	const others = "!#$%&'*+-.^_`|~"
	return name != "" && !slices.ContainsFunc([]byte(name), func(c byte) bool {
		return !(c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || strings.IndexByte(others, c) >= 0)
	})
}
