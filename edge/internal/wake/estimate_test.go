package wake

import (
	"testing"
	"time"
)

func TestStartEstimatorLearnsFromEarlierStarts(t *testing.T) {
	t.Parallel()
	at := func(s float64) time.Time { return time.Unix(1000, 0).Add(time.Duration(s * float64(time.Second))) }
	var s startEstimator
	if _, known := s.remaining(at(0)); known {
		t.Error("got an estimate before any start")
	}
	s.begin(at(0))
	s.begin(at(2)) // joins the start in progress
	s.end(at(6))
	s.end(at(7)) // a second waiter of the same start
	if left, known := s.remaining(at(8)); !known || left != 6*time.Second {
		t.Errorf("%v, %v", left, known)
	}
	s.begin(at(10))
	if left, _ := s.remaining(at(12)); left != 4*time.Second {
		t.Errorf("%v are left after 2 of 6", left)
	}
	if left, _ := s.remaining(at(30)); left != 0 {
		t.Errorf("%v are left after more than it takes", left)
	}
	s.end(at(19))
	if left, _ := s.remaining(at(20)); left != 7*time.Second {
		t.Errorf("typical of 6 and 9 is %v", left)
	}
	s.begin(at(30))
	s.begin(at(130)) // the previous start was abandoned
	if left, _ := s.remaining(at(131)); left != 6*time.Second {
		t.Errorf("%v are left", left)
	}
}
