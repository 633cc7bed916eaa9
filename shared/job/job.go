// Package job defines jobs and validates requests to run them. A job's [Configuration] sets defaults and
// limits, a [Request] asks for one execution, and the resulting [Run] is executed as a process, a container
// or a Kubernetes Job. A [Schedule] issues a request at cron times. All SlimFaas programs share these rules.
// The package has no side effects.
//
// Fields marked "(extension)" do not exist in SlimFaas for .NET, the predecessor of this implementation.
package job

import (
	"crypto/sha256"
	"encoding/base32"
	"encoding/hex"
	"fmt"
	"math"
	"strings"

	"github.com/slimfaas/slimfaas/shared/util/lazyregexp"
	"github.com/slimfaas/slimfaas/shared/util/truncate"
)

// Limits on configurations and requests.
const (
	MaxRequestBytes = 256 << 10 // size of the JSON request for one run
	// MaxBackoffLimit is the largest number of retries of a failed run.
	MaxBackoffLimit = 100
	// MaxTTLSeconds is the longest time for which the pod or container of a finished run can be kept.
	MaxTTLSeconds   = 30 * 24 * 60 * 60
	MaxParallelRuns = 10_000 // concurrent runs of one job
	ListedRuns      = 1_000  // started runs in the list of a job, and as many queued ones

	// MaxActiveDeadlineSeconds is the longest time limit of a run.
	MaxActiveDeadlineSeconds = math.MaxInt32
)

// DefaultConfigurationName is the name of the configuration that applies to jobs without one of their own.
const DefaultConfigurationName = "default"

// FunctionKeyPrefix precedes a job's name in the function table. Function names cannot contain a slash, so the two
// kinds of key never collide.
const FunctionKeyPrefix = "job/"

// RunNameInfix separates the job's name from the eight-character suffix in the name of a run.
const RunNameInfix = "-slimfaas-job-"

var namePattern = lazyregexp.MustCompile(`^[a-z0-9_-]{3,30}$`)

// ParseName validates a job name (3 to 30 letters, digits, `_` and `-`) and returns it in lower case.
func ParseName(text string) (string, error) {
	name := strings.ToLower(text)
	if !namePattern.MatchString(name) {
		return "", fmt.Errorf("job name %q: expected 3 to 30 of a-z, 0-9, _ and -", abbreviate(text))
	}
	return name, nil
}

var runSuffixEncoding = base32.NewEncoding("0123456789abcdefghijklmnopqrstuv").WithPadding(base32.NoPadding)

// RunName returns the name of the Kubernetes Job, container or process for a run. So that it fits into a
// Kubernetes label, a long job name is shortened to 32 characters and a hash. The suffix comes from the last,
// random bytes of the UUID id. The job's namespace is left out, so a run keeps its name when a namesake appears.
func RunName(job string, id [16]byte) string {
	job = ShortName(job)
	if len(job) > 41 {
		sum := sha256.Sum256([]byte(job))
		job = job[:32] + "-" + hex.EncodeToString(sum[:4])
	}
	return strings.ReplaceAll(job, "_", "-") + RunNameInfix + runSuffixEncoding.EncodeToString(id[11:])
}

// FieldError describes an invalid field value.
type FieldError struct {
	Field string // such as Resources.Limits.cpu
	Value string // the invalid value as the user wrote it, truncated to 80 runes
	Want  string // what was expected, in words
}

func (e *FieldError) Error() string {
	return fmt.Sprintf("%s %q: expected %s", e.Field, e.Value, e.Want)
}

// invalidField returns a *FieldError. expectedFormat and args describe a valid value, in the manner of
// fmt.Sprintf.
func invalidField(field, value, expectedFormat string, args ...any) error {
	return &FieldError{Field: field, Value: abbreviate(value), Want: fmt.Sprintf(expectedFormat, args...)}
}

// abbreviate limits a value to 80 runes, to keep responses and logs readable.
func abbreviate(value string) string { return truncate.Runes(value, 80) }
