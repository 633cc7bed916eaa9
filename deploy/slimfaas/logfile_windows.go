package main

import (
	"context"
	"errors"
	"io"

	"github.com/slimfaas/slimfaas/shared/api/logquery"
)

// copyLogFile fails, because the local stack does not run on Windows.
func copyLogFile(context.Context, io.Writer, string, logquery.Options) error {
	return errors.New("the local stack does not run on Windows; run this command in WSL 2")
}
