//go:build timing

package timing

import (
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
