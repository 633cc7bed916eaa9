//go:build unix

package local

import (
	"errors"
	"os/user"
	"path/filepath"
	"strings"
	"testing"
)

func TestServiceAdviceNamesTheOwnerOfTheState(t *testing.T) {
	t.Parallel()
	me, err := user.Current()
	if err != nil {
		t.Skipf("this user has no name: %v", err)
	}
	present := t.TempDir()
	absent := filepath.Join(present, "absent")
	noStack := errors.New("no stack")
	for s, wantSuffix := range map[service]string{
		{unitFile: absent, stateDir: present}:  "no stack",
		{unitFile: present, stateDir: absent}:  "`sudo -u slimfaas` before this command",
		{unitFile: present, stateDir: present}: "`sudo -u " + me.Username + "` before this command",
	} {
		if got := s.withAdvice(noStack).Error(); !strings.HasSuffix(got, wantSuffix) {
			t.Errorf("error for %+v = %q, want it to end in %q", s, got, wantSuffix)
		}
	}
}
