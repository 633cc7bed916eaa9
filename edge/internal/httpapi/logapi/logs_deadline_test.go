package logapi

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

// deadlineRecorder remembers its last write deadline.
type deadlineRecorder struct {
	*httptest.ResponseRecorder
	deadline time.Time
}

func (d *deadlineRecorder) SetWriteDeadline(at time.Time) error {
	d.deadline = at
	return nil
}

func TestIdleLogStreamHasNoWriteDeadline(t *testing.T) {
	t.Parallel()
	w := &deadlineRecorder{ResponseRecorder: httptest.NewRecorder()}
	log := &logStream{w: w, controller: http.NewResponseController(w), headerSent: true}
	if _, err := log.Write([]byte("a line\n")); err != nil || !w.deadline.IsZero() {
		t.Errorf("after a line the deadline is %v (%v)", w.deadline, err)
	}
}
