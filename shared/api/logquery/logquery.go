// Package logquery defines the options for reading a log, which travel from the command line through an edge,
// a queue node and the leading scaler to the orchestrator.
package logquery

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"time"

	"github.com/slimfaas/slimfaas/shared/util/userinput"
	"github.com/slimfaas/slimfaas/shared/wire"
)

const (
	// DefaultTailLines is the number of lines that are returned by default.
	DefaultTailLines = 100
	// MaxTailLines is the largest number of lines that can be requested.
	MaxTailLines = 10_000
	// TimestampLayout is the format of a line's timestamp, as in Docker and Kubernetes.
	TimestampLayout = "2006-01-02T15:04:05.000000000Z07:00"
)

// Options selects the lines of a log and their format.
type Options struct {
	TailLines  int       // start with at most this many of the last lines
	Follow     bool      // keep streaming new output
	Since      time.Time // omit lines written earlier; the zero time omits none
	Timestamps bool      // prefix each line with the time at which it was written
}

// NeedsTimes reports whether the options depend on when each line was written.
func (o Options) NeedsTimes() bool { return o.Timestamps || !o.Since.IsZero() }

// UnsupportedError means that Since and Timestamps cannot be applied to a log. Its text says why.
type UnsupportedError string

func (e UnsupportedError) Error() string { return string(e) }

// ParseSince parses an RFC 3339 time, or a duration that counts back from now. It returns the zero time for "".
func ParseSince(text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	since, err := time.Parse(time.RFC3339, text)
	if age, ok := userinput.Duration(text, 0); ok && age >= 0 {
		since, err = now.Add(-age), nil
	}
	if err != nil {
		return time.Time{}, fmt.Errorf("since must be a duration such as 10m or an RFC 3339 time such as "+
			"2026-01-02T15:04:05Z, not %q", text)
	}
	// Keep the time within what positive Unix nanoseconds can represent.
	const maxUnixSeconds = 9e9
	return time.Unix(min(max(since.Unix(), 1), maxUnixSeconds), int64(since.Nanosecond())), nil
}

// Parse reads the parameters tail, follow, since and timestamps. With since, tail defaults to its maximum.
func Parse(query url.Values, now time.Time) (Options, error) {
	since, sinceErr := ParseSince(query.Get("since"), now)
	follow, followErr := parseSwitch(query, "follow")
	timestamps, timestampsErr := parseSwitch(query, "timestamps")
	o := Options{TailLines: DefaultTailLines, Follow: follow, Since: since, Timestamps: timestamps}
	if !since.IsZero() {
		o.TailLines = MaxTailLines
	}
	if text := query.Get("tail"); text != "" {
		lines, err := strconv.ParseUint(text, 10, 32)
		if err != nil || lines > MaxTailLines {
			return o, fmt.Errorf("tail must be a number of lines from 0 to %d", MaxTailLines)
		}
		o.TailLines = int(lines)
	}
	return o, cmp.Or(sinceErr, followErr, timestampsErr)
}

// parseSwitch parses a Boolean parameter. One that is present without a value is true.
func parseSwitch(query url.Values, name string) (bool, error) {
	if query.Get(name) == "" {
		return query.Has(name), nil
	}
	isOn, err := strconv.ParseBool(query.Get(name))
	if err != nil {
		return false, errors.New(name + " must be true or false")
	}
	return isOn, nil
}

// Query returns the parameters that Parse reads.
func (o Options) Query() url.Values {
	query := url.Values{"tail": {strconv.Itoa(o.TailLines)}, "follow": {strconv.FormatBool(o.Follow)}}
	if !o.Since.IsZero() {
		query.Set("since", o.Since.UTC().Format(time.RFC3339Nano))
	}
	if o.Timestamps {
		query.Set("timestamps", "true")
	}
	return query
}

// NewRequest returns a request with the options. The caller sets the replica or run.
func (o Options) NewRequest() *wire.ReadLogRequest {
	request := &wire.ReadLogRequest{Lines: uint32(o.TailLines), Follow: o.Follow, Timestamps: o.Timestamps}
	if !o.Since.IsZero() {
		request.SinceUnixNs = o.Since.UnixNano()
	}
	return request
}

// FromRequest returns the options of a request, with at most MaxTailLines lines.
func FromRequest(request *wire.ReadLogRequest) Options {
	o := Options{
		TailLines:  int(min(request.GetLines(), MaxTailLines)),
		Follow:     request.GetFollow(),
		Timestamps: request.GetTimestamps(),
	}
	if request.GetSinceUnixNs() != 0 {
		o.Since = time.Unix(0, request.GetSinceUnixNs())
	}
	return o
}
