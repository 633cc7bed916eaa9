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

	"github.com/slimfaas/slimfaas/shared/probe"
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
			DialContext:            dialer.DialContext,
			MaxIdleConnsPerHost:    1,
			IdleConnTimeout:        time.Minute,
			TLSHandshakeTimeout:    scrapeTimeout,
			DisableCompression:     true,
			MaxResponseHeaderBytes: maxLineBytes,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// newH2CClient is like newClient, for replicas that speak HTTP/2 without TLS.
func newH2CClient(allowLoopback bool) *http.Client {
	client := newClient(allowLoopback)
	client.Transport = probe.WithH2C(client.Transport.(*http.Transport))
	return client
}

// checkScrapeAddress rejects link-local addresses, where cloud metadata services expose credentials, and,
// unless allowLoopback is set, this machine's own addresses.
func checkScrapeAddress(address string, allowLoopback bool) error {
	addrPort, err := netip.ParseAddrPort(address)
	if err != nil {
		return err
	}
	ip := addrPort.Addr().Unmap()
	switch {
	case ip.IsLinkLocalUnicast(), ip.IsMulticast(), ip == netip.MustParseAddr("fd00:ec2::254"):
		return fmt.Errorf("refusing to scrape %s, which is a link-local address: use the address of the Service or the pod",
			ip)
	case (ip.IsLoopback() || ip.IsUnspecified()) && !allowLoopback:
		return fmt.Errorf("refusing to scrape %s, which is the scaler's own host: use the address of the Service or the pod",
			ip)
	}
	return nil
}

// endpoint is one scrape target.
type endpoint struct {
	url          string
	targetName   string // name of the replica or external source
	targetLabels []labels.Label
	speaksH2C    bool
}

// scrape fetches an endpoint and returns the samples that match neededSeries.
func scrape(ctx context.Context, client *http.Client, target endpoint, neededSeries selectors) ([]sample, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, target.url, http.NoBody)
	if err != nil {
		return nil, newScrapeError("invalid_url", "its URL is invalid")
	}
	request.Header.Set("Accept", "text/plain;version=0.0.4;q=1,*/*;q=0.1")
	request.Header.Set("User-Agent", "SlimFaas")
	response, err := client.Do(request)
	if err != nil {
		return nil, redactURL(err)
	}
	defer response.Body.Close()
	switch {
	case response.StatusCode >= 300 && response.StatusCode < 400:
		return nil, newScrapeError("http_status",
			"it responded with %d, and redirects are not followed: use the URL that it redirects to", response.StatusCode)
	case response.StatusCode != http.StatusOK:
		return nil, newScrapeError("http_status", "it responded with %d", response.StatusCode)
	}
	text, err := neededSeries.filterLines(response.Body)
	if err != nil {
		return nil, redactURL(err)
	}
	return parseSamples(text, response.Header.Get("Content-Type"), target, neededSeries)
}

// ScrapeStats counts the scrapes of one function.
type ScrapeStats struct {
	Count         uint64
	TotalSeconds  float64
	Buckets       [12]uint64        // by ScrapeBuckets, not cumulative
	Failures      map[string]uint64 // by reason
	LastSuccessAt time.Time         // zero if no scrape has succeeded
}

// ScrapeBuckets are the upper bounds of the histogram, in seconds.
var ScrapeBuckets = func() (bounds [12]float64) {
	for i := range bounds {
		bounds[i] = 0.005 * float64(int(1)<<i)
	}
	return bounds
}()

func (s *ScrapeStats) add(now time.Time, elapsed time.Duration, err error) {
	s.Count++
	s.TotalSeconds += elapsed.Seconds()
	for i, upperBound := range ScrapeBuckets {
		if elapsed.Seconds() <= upperBound {
			s.Buckets[i]++
			break
		}
	}
	if err == nil {
		s.LastSuccessAt = now
		return
	}
	if s.Failures == nil {
		s.Failures = map[string]uint64{}
	}
	reason := "exception"
	if scrapeErr, ok := errors.AsType[*scrapeError](err); ok {
		reason = scrapeErr.reason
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
		return newScrapeError("timeout", "the scrape timed out")
	}
	for inner := errors.Unwrap(err); inner != nil; inner = errors.Unwrap(err) {
		err = inner
	}
	return err
}

// selectors holds the series selectors of all queries on one store.
type selectors struct {
	matchers    [][]*labels.Matcher
	metricNames map[string]bool
	// matchesAnyName is true if a selector has no fixed name, so that every line must be parsed.
	matchesAnyName bool
}

func (s *selectors) add(q *query) {
	for _, selector := range q.selectors {
		s.matchers = append(s.matchers, selector)
		if name := selectedName(selector); name == "" {
			s.matchesAnyName = true
		} else {
			if s.metricNames == nil {
				s.metricNames = map[string]bool{}
			}
			s.metricNames[name] = true
		}
	}
}

func (s selectors) matchesSeries(l labels.Labels) bool {
	for _, selector := range s.matchers {
		if matches(l, selector) {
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
	var selectedLines []byte
	reader, totalBytes := readerPool.Get().(*bufio.Reader), 0 // the pool holds only *bufio.Reader
	reader.Reset(body)
	defer func() {
		reader.Reset(nil)
		readerPool.Put(reader)
	}()
	for {
		line, err := reader.ReadSlice('\n')
		totalBytes += len(line)
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			return nil, newScrapeError("response_too_large", "it has a line of more than %d bytes", maxLineBytes)
		case totalBytes > maxBodyBytes:
			return nil, newScrapeError("response_too_large", "the response is larger than %d bytes", maxBodyBytes)
		case errors.Is(err, io.EOF) && len(line) == 0:
			return selectedLines, nil
		case err != nil && !errors.Is(err, io.EOF): // the last line needs no newline, because HTTP reports a cut body
			return nil, err
		case line[0] == '#', line[0] == '\n':
			continue
		}
		nameEnd := bytes.IndexAny(line, "{ \t")
		if s.matchesAnyName || nameEnd == 0 || (nameEnd > 0 && s.metricNames[string(line[:nameEnd])]) {
			selectedLines = append(append(selectedLines, bytes.TrimRight(line, "\r\n")...), '\n')
		}
	}
}

// parseSamples parses lines of the exposition format.
func parseSamples(text []byte, contentType string, target endpoint, neededSeries selectors) ([]sample, error) {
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
			return nil, newScrapeError("parse", "the response cannot be parsed: %v", err)
		}
		if entry != textparse.EntrySeries {
			continue
		}
		key, _, value := parser.Series()
		if math.IsNaN(value) || math.IsInf(value, 0) {
			continue
		}
		var exposedLabels labels.Labels
		parser.Labels(&exposedLabels)
		seriesLabels := target.addTargetLabels(exposedLabels)
		if !neededSeries.matchesSeries(seriesLabels) {
			continue
		}
		if len(samples) == maxSeries {
			return nil, newScrapeError("response_too_large", "the queries select more than %d of its series", maxSeries)
		}
		samples = append(samples, sample{
			key: string(key),
			labels: func() labels.Labels {
				return seriesLabels
			},
			value: value,
		})
	}
}

// addTargetLabels adds the endpoint's labels to a series, without overriding those it already has.
func (e endpoint) addTargetLabels(exposedLabels labels.Labels) labels.Labels {
	b := labels.NewBuilder(exposedLabels)
	for _, l := range e.targetLabels {
		b.Set(l.Name, cmp.Or(exposedLabels.Get(l.Name), l.Value))
	}
	return b.Labels()
}
