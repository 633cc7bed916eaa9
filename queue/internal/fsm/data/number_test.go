package data

import (
	"math"
	"testing"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// maxDecimal is the largest value of a decimal counter: 2^96 - 1, as for the decimal type of .NET.
const maxDecimal = "79228162514264337593543950335"

func TestCounters(t *testing.T) {
	t.Parallel()
	add := func(n int64) *wire.DataWrite { return &wire.DataWrite{Change: &wire.DataWrite_Add{Add: n}} }
	subtract := func(n int64) *wire.DataWrite { return &wire.DataWrite{Change: &wire.DataWrite_Subtract{Subtract: n}} }
	addDecimal := func(n string) *wire.DataWrite {
		return &wire.DataWrite{Change: &wire.DataWrite_AddDecimal{AddDecimal: n}}
	}
	for _, c := range []struct {
		oldValue string
		write    *wire.DataWrite
		want     string // the new value, or the error message
	}{
		{"12", subtract(5), "7"},
		{"0", subtract(3), "-3"},
		{"+7", add(0), "7"},
		{"007", add(-8), "-1"},
		{"9223372036854775806", add(1), "9223372036854775807"},
		{"9223372036854775807", add(1), "Integer increment overflow."},
		{"-9223372036854775808", subtract(1), "Integer increment overflow."},
		{"0", add(math.MinInt64), "-9223372036854775808"},
		{"-1", subtract(math.MinInt64), "Integer decrement overflow."},
		{"9223372036854775808", add(1), "Value is not an integer."},
		{"", add(1), "Value is not an integer."},
		{"2.5", add(1), "Value is not an integer."},
		{"1", addDecimal("1.5"), "2.5"},
		{"1.50", addDecimal("0.50"), "2"},
		{"0.1", addDecimal("0.2"), "0.3"},
		{"-1.5e3", addDecimal("1500"), "0"},
		{"1E-05", addDecimal("0"), "0.00001"},
		{"99", addDecimal("1"), "100"},
		{"010", addDecimal(".5"), "10.5"},
		{"5.", addDecimal("-7"), "-2"},
		{"0", addDecimal("0.00000000000000000000000000015"), "0.0000000000000000000000000002"},
		{"0", addDecimal("-0.00000000000000000000000000025"), "-0.0000000000000000000000000002"},
		{"10000000000000000000000000000", addDecimal("0.6"), "10000000000000000000000000001"},
		{maxDecimal, addDecimal("0.4"), maxDecimal},
		{maxDecimal, addDecimal("1"), "Decimal increment overflow."},
		{"-" + maxDecimal, addDecimal("-1"), "Decimal increment overflow."},
		{"1e29", addDecimal("1"), "Value is not a decimal number."},
		{"1e999999999", addDecimal("1"), "Value is not a decimal number."},
		{"1.2.3", addDecimal("1"), "Value is not a decimal number."},
		{"", addDecimal("1"), "Value is not a decimal number."},
	} {
		if newValue, errorMessage := updateCounter(c.oldValue, c.write); newValue+errorMessage != c.want {
			t.Errorf("updateCounter(%q, %v) = %q, %q, want %q", c.oldValue, c.write, newValue, errorMessage, c.want)
		}
	}
}

// Counter operations read only values held in memory, and a value is held there, rather than only on disk, if
// looksLikeNumber accepts it. So every sum must pass looksLikeNumber, and must parse back to the same value.
func FuzzDecimals(f *testing.F) {
	f.Add("1.50", "-1.5e3")
	f.Add(maxDecimal, "1e-28")
	f.Fuzz(func(t *testing.T, a, b string) {
		sum, errorMessage := addDecimals(a, b)
		if errorMessage != "" {
			return
		}
		if reparsed, _ := addDecimals(sum, "0"); reparsed != sum {
			t.Errorf("%q + %q is read back as %q, want %q", a, b, reparsed, sum)
		}
		if !looksLikeNumber([]byte(sum)) {
			t.Errorf("%q + %q = %q, want text that looksLikeNumber accepts", a, b, sum)
		}
	})
}
