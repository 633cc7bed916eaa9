package http1

import (
	"bufio"
	"net/http"
	"strings"
)

// ReadResponse reads an answer that r has in its buffer, all of it. Nil: the answer is not there whole, or it is not plain; then nothing was
// taken from r, and http.ReadResponse has to say what it is. What is read here http.ReadResponse would read alike. A plain answer is final,
// may have a body, is framed by one length and keeps its connection. Its body is part of r's buffer, and so is gone with the next read.
func ReadResponse(r *bufio.Reader) *http.Response {
	there, _ := r.Peek(r.Buffered()) // of what is there: cannot fail
	answer, size := new(Responses).Read(there)
	if answer != nil {
		_, _ = r.Discard(size) // as above
	}
	return answer
}

// Responses reads one answer after the other into the same memory. The zero Responses is ready.
type Responses struct {
	response http.Response
	body     Body
	fields   fields
}

// Read is ReadResponse for the answer that b begins with, and says how many bytes the answer has. Nil with a size above
// 0: the answer is plain, and not there whole. The answer is valid until the next Read, and its body is part of b.
func (s *Responses) Read(b []byte) (answer *http.Response, size int) {
	end, lines := headEnd(b)
	if end < 0 {
		return nil, 0
	}
	line, fields := firstLine(string(b[:end])) // a copy: the fields outlive the buffer
	status := statusOf(line)
	if status == 0 {
		return nil, 0
	}
	header := s.fields.read(fields, lines-1, plainAnswerField)
	lengths := header["Content-Length"]
	if len(lengths) != 1 {
		return nil, 0
	}
	length, from := Length(lengths[0]), end+len("\r\n")
	size = from + int(length)
	if length > int64(len(b)-from) {
		return nil, size
	}
	s.response = http.Response{
		Status: line[len(version):], StatusCode: status, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: header, ContentLength: length, Body: http.NoBody,
	}
	if length > 0 {
		s.response.Body = s.body.of(b[from:size:size])
	}
	return &s.response, size
}

const version = "HTTP/1.1 "

// statusOf a line like `HTTP/1.1 200 OK`; 0: it is another line, or one of an answer that is not final or never has a body.
func statusOf(line string) (status int) {
	digits, ok := strings.CutPrefix(line, version)
	if !ok || len(digits) < 4 || digits[3] != ' ' || !Printable(line) {
		return 0
	}
	status = int(Length(digits[:3]))
	if status < http.StatusOK || status > 599 || status == http.StatusNoContent || status == http.StatusNotModified {
		return 0
	}
	return status
}

// plainAnswerField says whether an answer with this field is plain.
func plainAnswerField(name, value string) bool {
	switch name {
	case "Content-Length":
		return Length(value) >= 0
	case "Connection":
		return strings.EqualFold(value, "keep-alive") // nginx and Node say so with every answer
	case "Transfer-Encoding", "Trailer", "Upgrade", "Pragma": // the last is rewritten by http.ReadResponse
		return false
	}
	return true
}
