package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"time"
)

// Exit codes of wget.
const (
	exitOK           = 0
	exitUsageError   = 2
	exitFileError    = 3
	exitNetworkError = 4
	exitServerError  = 8 // the server responded with an error
)

// wget implements the part of wget that health checks in Compose files use: `wget --spider -q URL`, and `wget
// -qO- URL` to print the response. It returns the exit code. In the image, /bin/wget is a link to this
// program.
func wget(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	flags := flag.NewFlagSet("wget", flag.ContinueOnError)
	flags.SetOutput(stderr)
	spider := flags.Bool("spider", false, "only check that the URL exists")
	output := flags.String("O", "-", "write the response to this file; - is standard output")
	timeout := flags.String("T", "30", "timeout in seconds")
	flags.StringVar(timeout, "timeout", "30", "as -T")
	flags.StringVar(output, "output-document", "-", "as -O")
	ignoredFlag := false
	for _, name := range []string{"q", "quiet", "nv", "no-verbose", "no-check-certificate"} {
		flags.BoolVar(&ignoredFlag, name, false, "ignored: only errors are printed")
	}
	for _, name := range []string{"t", "tries"} {
		flags.String(name, "1", "ignored: only one attempt is made")
	}
	if err := flags.Parse(splitCombinedFlags(args)); err != nil || flags.NArg() != 1 {
		fmt.Fprintln(stderr, "wget: expected one URL, and options of a health check: --spider -q -O FILE -T SECONDS")
		return exitUsageError
	}
	seconds, err := strconv.ParseFloat(*timeout, 64)
	if err != nil || seconds <= 0 {
		fmt.Fprintf(stderr, "wget: -T %s is not a number of seconds\n", *timeout)
		return exitUsageError
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(seconds*float64(time.Second)))
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, flags.Arg(0), nil)
	if err != nil {
		fmt.Fprintln(stderr, "wget:", err)
		return exitUsageError
	}
	resp, err := http.DefaultClient.Do(request)
	if err != nil {
		fmt.Fprintln(stderr, "wget:", err)
		return exitNetworkError
	}
	defer resp.Body.Close()
	if resp.StatusCode >= http.StatusBadRequest {
		fmt.Fprintln(stderr, "wget: the server responded with", resp.Status)
		return exitServerError
	}
	if *spider {
		return exitOK
	}
	if err := saveBody(resp.Body, *output, stdout); err != nil {
		fmt.Fprintln(stderr, "wget:", err)
		return exitFileError
	}
	return exitOK
}

// saveBody writes body to the file at path, or to stdout if path is "-".
func saveBody(body io.Reader, path string, stdout io.Writer) error {
	if path == "-" {
		_, err := io.Copy(stdout, body)
		return err
	}
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, body)
	return errors.Join(err, file.Close())
}

// splitCombinedFlags expands common combinations such as -qO-, which package flag does not understand.
func splitCombinedFlags(args []string) []string {
	var expanded []string
	for _, arg := range args {
		switch arg {
		case "-qO-":
			expanded = append(expanded, "-q", "-O", "-")
		case "-O-":
			expanded = append(expanded, "-O", "-")
		case "-qO":
			expanded = append(expanded, "-q", "-O")
		default:
			expanded = append(expanded, arg)
		}
	}
	return expanded
}
