// Package protocol reads and writes the messages of the original's WebSocket clients. Text messages are JSON, and
// binary messages are frames of sync calls. Pure.
package protocol

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
)

// FrameType says which part of a sync call a frame is.
type FrameType byte

// The types of frames.
const (
	RequestStart FrameType = 0x10
	RequestChunk FrameType = 0x11
	RequestEnd   FrameType = 0x12
	AnswerStart  FrameType = 0x20
	AnswerChunk  FrameType = 0x21
	AnswerEnd    FrameType = 0x22
	Cancel       FrameType = 0x30
)

const (
	// FrameHead is the size of what precedes a frame's payload, in bytes.
	FrameHead = 42
	idSize    = 36
	flagLast  = 1
)

// Frame is the head of a binary message.
type Frame struct {
	Type   FrameType
	ID     string
	Length int64 // of the payload, as the sender announces it
}

// ReadFrame reads the head of a binary message.
func ReadFrame(b *[FrameHead]byte) Frame {
	return Frame{
		Type: FrameType(b[0]), ID: string(bytes.TrimRight(b[1:1+idSize], " ")),
		Length: int64(binary.BigEndian.Uint32(b[2+idSize:])),
	}
}

// Append adds the head of the frame to b. The id has at most 36 bytes.
func (f Frame) Append(b []byte) []byte {
	b = append(append(b, byte(f.Type)), f.ID...)
	for range idSize - len(f.ID) {
		b = append(b, ' ')
	}
	flags := byte(0)
	if f.Type == RequestEnd || f.Type == AnswerEnd {
		flags = flagLast
	}
	return binary.BigEndian.AppendUint32(append(b, flags), uint32(f.Length)) //nolint:gosec // frames are small
}

// Answer is the payload of AnswerStart.
type Answer struct {
	StatusCode int              `json:"StatusCode"`
	Headers    map[string]lines `json:"Headers"`
}

// lines are the values of a header field. People also write a single value without a list.
type lines []string

func (l *lines) UnmarshalJSON(b []byte) error {
	if b[0] == '"' {
		*l = lines{""}
		return json.Unmarshal(b, &(*l)[0]) //nolint:wrapcheck // ReadAnswer names the step
	}
	return json.Unmarshal(b, (*[]string)(l)) //nolint:wrapcheck // ReadAnswer names the step
}

// ReadAnswer reads the payload of AnswerStart.
func ReadAnswer(payload []byte) (Answer, error) {
	a := Answer{StatusCode: 200}
	if err := json.Unmarshal(payload, &a); err != nil {
		return a, fmt.Errorf("reading status and headers: %w", err)
	}
	if a.StatusCode < 200 || a.StatusCode > 999 {
		return a, fmt.Errorf("status %d is no final status", a.StatusCode)
	}
	return a, nil
}
