package process

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/api/logquery"
)

func newTestLog(t *testing.T) *logFile {
	t.Helper()
	l := &logFile{path: filepath.Join(t.TempDir(), "x.log"), runs: &runIndex{}}
	t.Cleanup(l.close)
	return l
}

func readTestLog(t *testing.T, path string, options logquery.Options) string {
	t.Helper()
	var out strings.Builder
	if err := CopyLogFile(t.Context(), &out, path, options, nil); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func TestCopyLogFileAppliesOptions(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "x.log")
	index, err := openTimeIndex(path, os.O_CREATE|os.O_RDWR)
	if err != nil {
		t.Fatal(err)
	}
	defer index.file.Close()
	long := strings.Repeat("x", 3*readChunkBytes)
	content := "old\n" // written before the index existed
	for i, write := range []string{"a\nb", "b\n", long + "\nd"} {
		index.appendRecord(int64(len(content)), time.Unix(int64(i+1), 0))
		content += write
	}
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	const first, third = "1970-01-01T00:00:01.000000000Z ", "1970-01-01T00:00:03.000000000Z "
	for options, want := range map[logquery.Options]string{
		{TailLines: 0}:                                           "",
		{TailLines: 2}:                                           long + "\nd",
		{TailLines: 9}:                                           content,
		{TailLines: 9, Since: time.Unix(1, 0)}:                   "a\nbb\n" + long + "\nd",
		{TailLines: 9, Since: time.Unix(2, 0)}:                   long + "\nd", // "bb" began earlier
		{TailLines: 9, Since: time.Unix(4, 0)}:                   "",
		{TailLines: 3, Timestamps: true}:                         first + "bb\n" + third + long + "\n" + third + "d",
		{TailLines: 1, Timestamps: true, Since: time.Unix(1, 0)}: third + "d",
	} {
		if got := readTestLog(t, path, options); got != want {
			t.Errorf("%+v: got %.80q, want %.80q", options, got, want)
		}
	}
}

func TestLogWithoutTimeIndexIsNotPrintedUnfiltered(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "x.log")
	if err := os.WriteFile(path, []byte("old\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	err := CopyLogFile(t.Context(), io.Discard, path, logquery.Options{TailLines: 1, Since: time.Now()}, nil)
	if !errors.Is(err, errNoTimeIndex) {
		t.Errorf("got %v, want %v", err, errNoTimeIndex)
	}
}

func TestTimeIndexStartsOverWhenLogIsTruncated(t *testing.T) {
	t.Parallel()
	l := newTestLog(t)
	for range 5 {
		_, _ = l.Write([]byte("a\n"))
	}
	if err := os.Truncate(l.path, 0); err != nil {
		t.Fatal(err)
	}
	since := time.Now()
	_, _ = l.Write([]byte("b\nc\n"))
	if got := readTestLog(t, l.path, logquery.Options{TailLines: 9, Since: since}); got != "b\nc\n" {
		t.Errorf("log since the truncation = %q, want %q", got, "b\nc\n")
	}
}

func TestFollowingWithTimestampsSurvivesRotation(t *testing.T) {
	t.Parallel()
	l := newTestLog(t)
	options := logquery.Options{TailLines: 9, Follow: true, Timestamps: true, Since: time.Now()}
	_, _ = l.Write([]byte("before\n"))
	reader, writer := io.Pipe()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var follower sync.WaitGroup
	follower.Go(func() { writer.CloseWithError(CopyLogFile(ctx, writer, l.path, options, nil)) })
	defer follower.Wait()
	defer reader.Close()
	defer cancel()
	lines := bufio.NewScanner(reader)
	expectLine := func(want string) {
		t.Helper()
		if !lines.Scan() || !regexp.MustCompile(`^2\S+Z `+want+`$`).MatchString(lines.Text()) {
			t.Fatalf("got %q (%v), want a time and %q", lines.Text(), lines.Err(), want)
		}
	}
	expectLine("before")
	_, _ = l.Write([]byte("last\n"))
	l.rotate()
	_, _ = l.Write([]byte("after\n"))
	expectLine("last")
	expectLine("after")
}
