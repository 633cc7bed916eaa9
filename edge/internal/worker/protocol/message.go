package protocol

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"strings"
	"unicode/utf8"
)

// Type says what a text message is.
type Type int

// The types of text messages.
const (
	Register Type = iota
	Registered
	AsyncCall
	AsyncResult
	Event
	Ping
	Pong
	// Unknown stands for a message without a type.
	Unknown Type = -1
)

const (
	// MaxText is the largest text message that a worker may send, and the largest head of an answer, in bytes.
	MaxText = 64 << 10
	// LeastMessage is the size of a message that every client takes, in bytes.
	LeastMessage = 1 << 20
	// maxDepth is how deep the JSON of a worker may be nested.
	maxDepth = 32
	// maxCorrelation is the longest correlationId, in bytes. Answers repeat the id.
	maxCorrelation = 256
)

// Message is a text message of a worker.
type Message struct {
	Type          Type            `json:"Type"`
	CorrelationID string          `json:"CorrelationID"`
	Payload       json.RawMessage `json:"Payload"`
}

// ReadMessage reads a text message. The error is short enough for a close frame.
func ReadMessage(text []byte) (Message, error) {
	m := Message{Type: Unknown}
	if !utf8.Valid(text) || !json.Valid(text) {
		return m, errors.New("a text message is no JSON")
	}
	if depth(text) > maxDepth {
		return m, errors.New("a text message is nested more than 32 levels deep")
	}
	if err := json.Unmarshal(text, &m); err != nil || len(m.CorrelationID) > maxCorrelation {
		return Message{Type: Unknown}, nil //nolint:nilerr // JSON that is no message of ours is ignored
	}
	return m, nil
}

// depth says how deep valid JSON is nested.
func depth(text []byte) (deepest int) {
	level, quoted := 0, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '{' || c == '[':
			level++
			deepest = max(deepest, level)
		case c == '}' || c == ']':
			level--
		}
	}
	return deepest
}

// Result reads the payload of AsyncResult. False: the message names no call, or no final status.
func (m Message) Result() (call string, status int, ok bool) {
	r := struct {
		ElementID  string `json:"ElementID"`
		StatusCode int    `json:"StatusCode"`
	}{m.CorrelationID, 200}
	err := json.Unmarshal(m.Payload, &r)
	return strings.ToLower(r.ElementID), r.StatusCode, err == nil && r.StatusCode >= 200 && r.StatusCode <= 999
}

func encode(t Type, correlation string, payload any) []byte {
	text, _ := json.Marshal(struct { //nolint:errchkjson // texts and numbers cannot fail
		Type          Type   `json:"type"`
		CorrelationID string `json:"correlationId"`
		Payload       any    `json:"payload"`
	}{t, correlation, payload})
	return text
}

// Pong answers a Ping.
func (m Message) Pong() []byte { return encode(Pong, m.CorrelationID, nil) }

type verdict struct {
	Success      bool    `json:"success"`
	Error        *string `json:"error"`
	ConnectionID string  `json:"connectionId"`
}

// Accept answers a Register with the id of the connection.
func (m Message) Accept(id string) []byte {
	return encode(Registered, m.CorrelationID, verdict{Success: true, ConnectionID: id})
}

// Refuse answers a Register. Clients take a refusal for good.
func (m Message) Refuse(why string) []byte {
	return encode(Registered, m.CorrelationID, verdict{Error: &why})
}

// Request is what all kinds of calls tell a worker.
type Request struct {
	Method  string              `json:"method"`
	Path    string              `json:"path"`
	Query   string              `json:"query"`
	Headers map[string][]string `json:"headers"`
}

// RequestOf splits a target as clients expect it: the path is decoded and has no leading slash, and the query is raw
// and has its question mark.
func RequestOf(method, target string) Request {
	r := Request{Method: method, Path: strings.TrimPrefix(target, "/"), Headers: map[string][]string{}}
	if mark := strings.IndexByte(r.Path, '?'); mark >= 0 {
		r.Path, r.Query = r.Path[:mark], r.Path[mark:]
	}
	r.Path = decodePath(r.Path)
	return r
}

// Start is the first frame of a sync call.
func (r Request) Start(id string) []byte {
	payload, _ := json.Marshal(r) //nolint:errchkjson // texts cannot fail
	start := Frame{Type: RequestStart, ID: id, Length: int64(len(payload))}
	return append(start.Append(make([]byte, 0, FrameHead+len(payload))), payload...)
}

// An Opening is a text message up to its body. The body follows in base64, and then Closing.
type Opening []byte

// Closing ends the message of an Opening.
const Closing = `"}}`

// Size is that of the whole message with a body of so many bytes.
func (o Opening) Size(body int64) int64 {
	return int64(len(o) + base64.StdEncoding.EncodedLen(int(body)) + len(Closing))
}

// Async opens the message of an async call. Tries count from 0.
func (r Request) Async(call string, try int, last bool) Opening {
	return opening(AsyncCall, call, struct {
		ElementID string `json:"elementId"`
		Request
		IsLastTry bool   `json:"isLastTry"`
		TryNumber int    `json:"tryNumber"`
		Body      string `json:"body"`
	}{ElementID: call, Request: r, IsLastTry: last, TryNumber: try})
}

// Event opens the message of an event.
func (r Request) Event(id, name string) Opening {
	return opening(Event, id, struct {
		EventName string `json:"eventName"`
		Request
		Body string `json:"body"`
	}{EventName: name, Request: r})
}

func opening(t Type, correlation string, payload any) Opening {
	text := encode(t, correlation, payload)
	return text[:len(text)-len(Closing)]
}

// Room is the size of a body that surely fits into a message of most bytes, beside a caller's request.
func Room(most int64, host, target string, headers map[string][]string) int64 {
	const added = 2 << 10 // the members of the message, and the header fields that an edge adds
	request := RequestOf("", target)
	request.Headers["Host"] = []string{host, host}
	own, _ := json.Marshal(headers) //nolint:errchkjson // texts cannot fail
	return max(0, most-added-int64(len(request.Start(""))+len(own))) / 4 * 3
}
