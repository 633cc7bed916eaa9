package triggers

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/textparse"
)

// Limits of one scrape, as in SlimFaas for .NET. A response that exceeds one is rejected entirely, because a
// partial sum would look like low load.
const (
	maxBodyBytes  = 8 << 20
	maxLineBytes  = 64 << 10
	scrapeTimeout = 10 * time.Second
)

// newClient returns the HTTP client for scrapes. It checks addresses when dialing, since a host name can
// resolve to anything.
func newClient(allowLoopback bool) *http.Client {
	dialer := &net.Dialer{
		Timeout: scrapeTimeout,
		Control: func(_, address string, _ syscall.RawConn) error { return checkScrapeAddress(address, allowLoopback) },
	}
	return &http.Client{
		Transport: &http.Transport{
			DialContext: dialer.DialContext, MaxIdleConnsPerHost: 1, IdleConnTimeout: time.Minute,
			TLSHandshakeTimeout: scrapeTimeout,
			DisableCompression:  true, MaxResponseHeaderBytes: maxLineBytes,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// checkScrapeAddress rejects link-local addresses, where cloud metadata services expose credentials, and,
// unless allowLoopback is set, this machine's own addresses.
func checkScrapeAddress(address string, allowLoopback bool) error {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return err
	}
	ip := to.Addr().Unmap()
	switch {
	case ip.IsLinkLocalUnicast(), ip.IsMulticast(), ip == netip.MustParseAddr("fd00:ec2::254"):
		return fmt.Errorf("metrics are not read from %s, which is a link-local address: name the Service or the pod", ip)
	case (ip.IsLoopback() || ip.IsUnspecified()) && !allowLoopback:
		return fmt.Errorf("metrics are not read from %s, which is the scaler's own machine: name the Service or the pod", ip)
	}
	return nil
}

// endpoint is where metrics are read.
type endpoint struct {
	url    string
	origin string // the replica or source
	extra  []labels.Label
}

// scrape fetches an endpoint and returns the samples that match wanted.
func scrape(ctx context.Context, client *http.Client, from endpoint, wanted selectors) ([]sample, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, from.url, http.NoBody)
	if err != nil {
		return nil, newScrapeError("invalid_url", "its address cannot be read")
	}
	request.Header.Set("Accept", "text/plain;version=0.0.4;q=1,*/*;q=0.1")
	request.Header.Set("User-Agent", "SlimFaas")
	response, err := client.Do(request)
	if err != nil {
		return nil, redactURL(err)
	}
	defer response.Body.Close() //nolint:errcheck // it was read
	switch {
	case response.StatusCode >= 300 && response.StatusCode < 400:
		return nil, newScrapeError("http_status",
			"it answers %d, and redirects are not followed: write the address that it names", response.StatusCode)
	case response.StatusCode != http.StatusOK:
		return nil, newScrapeError("http_status", "it answers %d", response.StatusCode)
	}
	text, err := wanted.filterLines(response.Body)
	if err != nil {
		return nil, redactURL(err)
	}
	return parseSamples(text, response.Header.Get("Content-Type"), from, wanted)
}

// ScrapeStats counts the scrapes of one function.
type ScrapeStats struct {
	Count       uint64
	Seconds     float64
	Buckets     [12]uint64        // by ScrapeBuckets, not cumulative
	Failures    map[string]uint64 // by reason
	LastSuccess time.Time         // zero if no scrape has succeeded
}

// ScrapeBuckets are the upper bounds of the histogram, in seconds.
var ScrapeBuckets = func() (all [12]float64) {
	for i := range all {
		all[i] = 0.005 * float64(int(1)<<i)
	}
	return all
}()

func (s *ScrapeStats) add(now time.Time, took time.Duration, err error) {
	s.Count++
	s.Seconds += took.Seconds()
	for i, upperBound := range ScrapeBuckets {
		if took.Seconds() <= upperBound {
			s.Buckets[i]++
			break
		}
	}
	if err == nil {
		s.LastSuccess = now
		return
	}
	if s.Failures == nil {
		s.Failures = map[string]uint64{}
	}
	reason := "exception"
	var f *scrapeError
	if errors.As(err, &f) {
		reason = f.reason
	}
	s.Failures[reason]++
}

// scrapeError is a failed scrape. reason is a metric label value, as in SlimFaas for .NET.
type scrapeError struct{ reason, text string }

func (e *scrapeError) Error() string { return e.text }

func newScrapeError(reason, format string, values ...any) error {
	return &scrapeError{reason, fmt.Sprintf(format, values...)}
}

// redactURL strips the URL from an HTTP client error, since its query may contain a password.
func redactURL(err error) error {
	var timeout net.Error
	if errors.As(err, &timeout) && timeout.Timeout() {
		return newScrapeError("timeout", "it did not answer in time")
	}
	for inner := errors.Unwrap(err); inner != nil; inner = errors.Unwrap(err) {
		err = inner
	}
	return err
}

// selectors holds the series selectors of all queries on one store.
type selectors struct {
	all   [][]*labels.Matcher
	names map[string]bool
	// matchesAnyName is true if a selector has no fixed name, so that every line must be parsed.
	matchesAnyName bool
}

func (s *selectors) add(q *query) {
	for _, one := range q.selectors {
		s.all = append(s.all, one)
		if name := selectedName(one); name == "" {
			s.matchesAnyName = true
		} else {
			if s.names == nil {
				s.names = map[string]bool{}
			}
			s.names[name] = true
		}
	}
}

func (s selectors) matchesSeries(l labels.Labels) bool {
	for _, one := range s.all {
		if matches(l, one) {
			return true
		}
	}
	return false
}

// readerPool holds readers with a buffer for one line. With hundreds of scrapes a second, allocating them
// would dominate the cost.
var readerPool = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, maxLineBytes) }}

// filterLines returns the lines of body whose metric name is selected.
func (s selectors) filterLines(body io.Reader) ([]byte, error) {
	var kept []byte
	in, total := readerPool.Get().(*bufio.Reader), 0 //nolint:errcheck // nothing else is in there
	in.Reset(body)
	defer func() {
		in.Reset(nil)
		readerPool.Put(in)
	}()
	for {
		line, err := in.ReadSlice('\n')
		total += len(line)
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			return nil, newScrapeError("response_too_large", "it has a line of more than %d bytes", maxLineBytes)
		case total > maxBodyBytes:
			return nil, newScrapeError("response_too_large", "it has more than %d bytes", maxBodyBytes)
		case errors.Is(err, io.EOF) && len(line) > 0:
			return nil, newScrapeError("parse", "it ends in the middle of a line")
		case errors.Is(err, io.EOF):
			return kept, nil
		case err != nil:
			return nil, err
		case line[0] == '#', line[0] == '\n':
			continue
		}
		end := bytes.IndexAny(line, "{ \t")
		if s.matchesAnyName || end == 0 || end > 0 && s.names[string(line[:end])] {
			kept = append(append(kept, bytes.TrimRight(line, "\r\n")...), '\n')
		}
	}
}

// parseSamples parses lines of the exposition format.
func parseSamples(text []byte, contentType string, from endpoint, wanted selectors) ([]sample, error) {
	if bytes.Contains([]byte(contentType), []byte("openmetrics")) {
		text = append(text, "# EOF\n"...)
	}
	parser, err := textparse.New(text, contentType, nil, textparse.ParserOptions{FallbackContentType: "text/plain"})
	if parser == nil {
		return nil, err
	}
	var samples []sample
	for {
		entry, err := parser.Next()
		if errors.Is(err, io.EOF) {
			return samples, nil
		}
		if err != nil {
			return nil, newScrapeError("parse", "it cannot be read: %v", err)
		}
		if entry != textparse.EntrySeries {
			continue
		}
		key, _, value := parser.Series()
		if math.IsNaN(value) || math.IsInf(value, 0) {
			continue
		}
		var own labels.Labels
		parser.Labels(&own)
		all := from.addTargetLabels(own)
		if !wanted.matchesSeries(all) {
			continue
		}
		if len(samples) == maxSeries {
			return nil, newScrapeError("response_too_large", "more than %d of its series are asked for", maxSeries)
		}
		samples = append(samples, sample{key: string(key), labels: func() labels.Labels { return all }, value: value})
	}
}

// addTargetLabels adds the endpoint's labels to a series, without overriding those it already has.
func (e endpoint) addTargetLabels(own labels.Labels) labels.Labels {
	b := labels.NewBuilder(own)
	for _, l := range e.extra {
		b.Set(l.Name, cmp.Or(own.Get(l.Name), l.Value))
	}
	return b.Labels()
}
