package http1

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// Body is the body of a simple message, that is, of one that this package parses itself. It is entirely in
// memory.
type Body struct {
	bytes.Reader
	Bytes []byte // the entire body, regardless of how much has been read
}

// resetTo makes b read from data, and returns b.
func (b *Body) resetTo(data []byte) *Body {
	b.Bytes = data
	b.Reset(data)
	return b
}

// Close implements io.Closer.
func (b *Body) Close() error { return nil }

// BodyOf returns the body of r if this package has read all of it into memory. It returns nil if r has no
// body, and also if the body must still be read from the connection.
func BodyOf(r *http.Request) []byte { return BufferedBody(r.Body) }

// BufferedBody returns the content of body if it is a *Body. It returns nil if there is no body, or if the
// body must still be read from the connection.
func BufferedBody(body io.ReadCloser) []byte {
	if body, ok := body.(*Body); ok {
		return body.Bytes
	}
	return nil
}

// ReadRequest parses the simple request at the start of b, exactly as net/http's server would, and returns it
// with its size in bytes. The request's body points into b.
//
// If r is nil and size is not zero, the request is simple but only part of its size bytes is in b. If both
// are zero, the header is incomplete or the request is not simple, and http.ReadRequest must parse it.
//
// A simple request keeps its connection open, has a common method and one Host, has either no body or a
// Content-Length, and has no field that negotiates anything about the connection.
func ReadRequest(ctx context.Context, b []byte) (r *http.Request, size int) {
	return new(RequestParser).Read(ctx, b)
}

// RequestParser parses successive requests, reusing its memory. The zero value is ready for use.
type RequestParser struct {
	// AllowClose also treats requests with "Connection: close" and HTTP/1.0 requests as simple. Pass them to
	// ResponseWriter.RespondTo.
	AllowClose bool
	// MaxHeaderBytes, if set, is the size of the largest simple header, including the request line. Read then also
	// reports a size for an incomplete header that may turn out to be simple: one byte more than it was given.
	MaxHeaderBytes int

	request http.Request
	url     url.URL
	body    Body
	parser  headerParser
}

// Read is like ReadRequest, but the request is valid only until the next Read. Its strings stay valid.
func (p *RequestParser) Read(ctx context.Context, b []byte) (r *http.Request, size int) {
	r, size = p.ReadStart(ctx, b)
	if size > len(b) {
		p.SetBody(nil)
		return nil, size
	}
	return r, size
}

// ReadStart is like Read, but returns the request as soon as its header is complete. If size exceeds len(b), the
// request's body is only the part that is in b.
func (p *RequestParser) ReadStart(ctx context.Context, b []byte) (r *http.Request, size int) {
	headerEnd, lineCount := findHeaderEnd(b)
	if headerEnd < 0 && len(b) < p.MaxHeaderBytes && mayStartSimpleHeader(b) {
		return nil, len(b) + 1
	}
	size = headerEnd + len("\r\n")
	if headerEnd < 0 || (p.MaxHeaderBytes > 0 && size > p.MaxHeaderBytes) {
		return nil, 0
	}
	line, fields := cutLine(string(b[:headerEnd])) // copied, because handlers may keep the strings
	method, target, proto, ok := parseRequestLine(line)
	if !ok {
		return nil, 0
	}
	targetURL := p.parseTarget(target)
	if targetURL == nil {
		return nil, 0
	}
	header := p.parser.parse(fields, lineCount-1, isSimpleRequestField)
	host, lengths, connection := header["Host"], header["Content-Length"], header["Connection"]
	isHTTP10, wantsClose := proto == "HTTP/1.0", slices.ContainsFunc(connection, isClose)
	if len(host) != 1 || len(lengths) > 1 || ((isHTTP10 || wantsClose) && (!p.AllowClose || len(connection) > 1)) {
		return nil, 0
	}
	delete(header, "Host")
	r = &p.request
	*r = *(&http.Request{
		Method:     method,
		URL:        targetURL,
		RequestURI: target,
		Proto:      proto,
		ProtoMajor: 1,
		ProtoMinor: 1,
		Host:       host[0],
		Header:     header,
		Body:       http.NoBody,
		Close:      wantsClose || (isHTTP10 && len(connection) == 0),
	}).WithContext(ctx)
	if isHTTP10 {
		r.ProtoMinor = 0
	}
	if len(lengths) == 0 {
		return r, size
	}
	r.ContentLength = ParseContentLength(lengths[0])
	if r.ContentLength > 0 {
		bodyStart := size
		size += int(r.ContentLength)
		bodyEnd := min(size, len(b))
		r.Body = p.body.resetTo(b[bodyStart:bodyEnd:bodyEnd])
	}
	return r, size
}

// SetBody makes the body of the last request read from data, so that it no longer points into the input of Read.
func (p *RequestParser) SetBody(data []byte) { p.body.resetTo(data) }

// mayStartSimpleHeader reports whether it is worth waiting for the rest of a header. It rules out other protocols,
// and a header that has already ended with a bare line feed, which net/http accepts.
func mayStartSimpleHeader(b []byte) bool {
	method, _, found := bytes.Cut(b, []byte(" "))
	return found && isSimpleMethod(string(method)) && !bytes.Contains(b, []byte("\n\n"))
}

// isSimpleMethod reports whether a simple request may have this method. HEAD is left out, because its responses are
// framed differently.
func isSimpleMethod(method string) bool {
	switch method {
	case http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete, http.MethodOptions:
		return true
	}
	return false
}

// parseRequestLine parses a line such as `GET /path HTTP/1.1`.
func parseRequestLine(line string) (method, target, proto string, ok bool) {
	method, line, _ = strings.Cut(line, " ")
	target, proto, _ = strings.Cut(line, " ")
	if proto != "HTTP/1.1" && proto != "HTTP/1.0" {
		return "", "", "", false
	}
	if !isSimpleMethod(method) {
		return "", "", "", false
	}
	for _, c := range []byte(target) {
		if c <= ' ' || c > '~' {
			return "", "", "", false
		}
	}
	return method, target, proto, strings.HasPrefix(target, "/")
}

// parseTarget is url.ParseRequestURI with a shortcut for the common paths that need no decoding. It returns
// nil if the target is invalid.
func (p *RequestParser) parseTarget(target string) *url.URL {
	path, query, hasQuery := strings.Cut(target, "?")
	for _, c := range []byte(path) {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == '/', c == '-', c == '.', c == '_':
		default:
			targetURL, _ := url.ParseRequestURI(target) // an error leaves targetURL nil
			return targetURL
		}
	}
	p.url = url.URL{Path: path, RawQuery: query, ForceQuery: hasQuery && query == ""}
	return &p.url
}

// isSimpleRequestField reports whether a simple request may have this header field.
func isSimpleRequestField(name, value string) bool {
	switch name {
	case "Connection":
		return isKeepAliveOrClose(value)
	case "Content-Length":
		return ParseContentLength(value) >= 0
	case "Host":
		return isSimpleHost(value)
	case "Transfer-Encoding", "Trailer", "Te", "Expect", "Upgrade", "Http2-Settings", "Pragma":
		// Pragma is on this list because net/http derives Cache-Control from it, which this parser does not.
		return false
	}
	return true
}

// isSimpleHost reports whether host has only the characters of a host name or IP address with an optional
// port.
func isSimpleHost(host string) bool {
	for _, c := range []byte(host) {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == '.', c == '-', c == ':',
			c == '[', c == ']':
		default:
			return false
		}
	}
	return host != ""
}
