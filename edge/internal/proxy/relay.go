package proxy

import (
	"errors"
	"io"
	"net/http"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/shared/serve/http1"
)

// relayResponse streams a response and its trailers to the caller. It flushes whenever buffered reports that
// no more bytes from the function are waiting.
func (f *Forwarder) relayResponse(w http.ResponseWriter, resp *http.Response, buffered func() int) error {
	declared := len(resp.Trailer)
	if done, err := relayBuffered(w, resp); done {
		return err
	}
	if err := f.relayBody(w, resp, buffered); err != nil {
		return err
	}
	if len(resp.Trailer) == 0 {
		return nil
	}
	if err := flush(w); err != nil { // otherwise a short body gets a Content-Length and no trailers
		return err
	}
	for name, values := range resp.Trailer {
		if len(values) == 0 {
			continue // declared but not sent; an empty trailer would keep an HTTP/2 response from ending
		}
		if len(resp.Trailer) != declared {
			name = http.TrailerPrefix + name
		}
		w.Header()[name] = values
	}
	return nil
}

// relayBuffered writes the response header, and the body too if it is fully buffered. done is false if the
// body still has to be streamed.
func relayBuffered(w http.ResponseWriter, resp *http.Response) (done bool, err error) {
	out, connection := w.Header(), resp.Header["Connection"]
	for name, values := range resp.Header {
		if header.IsHopByHop(name) || header.ContainsToken(connection, name) {
			continue
		}
		if existing := out[name]; len(existing) > 0 {
			values = append(existing[:len(existing):len(existing)], values...)
		}
		out[name] = values
	}
	if _, hasType := out["Content-Type"]; !hasType {
		out["Content-Type"] = nil // prevents content sniffing by net/http
	}
	for name := range resp.Trailer {
		out.Add("Trailer", name)
	}
	if dw, ok := w.(*deadlineWriter); ok && resp.ContentLength >= 0 && resp.ContentLength <= maxBufferedBody {
		dw.skipDeadline = true
	}
	w.WriteHeader(resp.StatusCode)
	body := http1.BufferedBody(resp.Body)
	if body == nil {
		return resp.Body == http.NoBody, nil
	}
	_, err = w.Write(body)
	return true, err
}

func (f *Forwarder) relayBody(w http.ResponseWriter, resp *http.Response, buffered func() int) error {
	if buffered() == 0 {
		if err := flush(w); err != nil {
			return err
		}
	}
	pooled := f.buffers.get()
	defer f.buffers.put(pooled)
	buffer := *pooled
	for remaining := resp.ContentLength; ; {
		n, err := resp.Body.Read(buffer)
		if n > 0 {
			if remaining > 0 {
				remaining -= int64(n)
			}
			if _, err := w.Write(buffer[:n]); err != nil {
				return err
			}
			if err == nil && remaining != 0 && buffered() == 0 {
				if err := flush(w); err != nil {
					return err
				}
			}
		}
		if err == io.EOF { //nolint:errorlint // Read returns io.EOF unwrapped
			return nil
		}
		if err != nil {
			return errors.Join(errResponseTruncated, err)
		}
	}
}

func flush(w http.ResponseWriter) error {
	if dw, ok := w.(*deadlineWriter); ok {
		dw.setDeadline()
		return dw.controller().Flush()
	}
	return http.NewResponseController(w).Flush()
}

// relayInformational passes an informational (1xx) response on to the caller.
func relayInformational(w http.ResponseWriter, r *http.Request, info *http.Response) {
	if info.StatusCode == http.StatusContinue || !r.ProtoAtLeast(1, 1) {
		return // unrequested, or an HTTP/1.0 caller would treat it as final (RFC 9110 §15.2)
	}
	out := w.Header()
	kept := out.Clone()
	for name, values := range info.Header {
		if !header.IsHopByHop(name) && !header.IsReserved(name) {
			out[name] = values
		}
	}
	w.WriteHeader(info.StatusCode)
	clear(out)
	for name, values := range kept {
		out[name] = values
	}
}
