package data

import (
	"math"
	"math/big"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// A counter is a stored value whose text is a number, and which a write can add to. Every node computes the
// result itself when it applies or replays the Raft log, so the arithmetic must be the same in every release.

const (
	// maxNumberLength is the maximum length in bytes of a value that can be treated as a number.
	maxNumberLength = 64
	// A decimal is an integer of decimalBits bits divided by a power of ten up to maxDecimalPlaces, like
	// System.Decimal in .NET.
	decimalBits      = 96
	maxDecimalPlaces = 28
	// maxExponent is the largest magnitude of the exponent in a number such as 1e5. It keeps the exact
	// intermediate values small.
	maxExponent = 999
)

// looksLikeNumber reports whether a value might be a number. Such a value is kept in memory and not only on
// disk, because a counter operation may read it while a log entry is applied.
func looksLikeNumber(value []byte) bool {
	if len(value) == 0 || len(value) > maxNumberLength {
		return false
	}
	for _, c := range value {
		if (c < '0' || c > '9') && !strings.ContainsRune("+-.eE", rune(c)) {
			return false
		}
	}
	return true
}

// updateCounter returns a counter's value after the write w. If the operation fails, it returns the error
// message that SlimFaas for .NET uses.
func updateCounter(oldValue string, w *wire.DataWrite) (newValue, errorMessage string) {
	if delta, ok := w.GetChange().(*wire.DataWrite_AddDecimal); ok {
		return addDecimals(oldValue, delta.AddDecimal)
	}
	n, err := strconv.ParseInt(oldValue, 10, 64)
	switch {
	case err != nil:
		return "", "Value is not an integer."
	case w.GetSubtract() == math.MinInt64:
		return "", "Integer decrement overflow."
	}
	// A write sets either Add or Subtract, and the other is 0.
	delta := w.GetAdd() - w.GetSubtract()
	if sum := n + delta; sum > n == (delta > 0) { // no overflow
		return strconv.FormatInt(sum, 10), ""
	}
	return "", "Integer increment overflow."
}

func addDecimals(oldValue, delta string) (newValue, errorMessage string) {
	a, isOldValueValid := parseDecimal(oldValue)
	b, ok := parseDecimal(delta)
	if !isOldValueValid || !ok {
		return "", "Value is not a decimal number."
	}
	sum, ok := roundToDecimal(a.Add(a, b))
	if !ok {
		return "", "Decimal increment overflow."
	}
	return strings.TrimSuffix(strings.TrimRight(sum.FloatString(maxDecimalPlaces), "0"), "."), ""
}

// IsDecimal reports whether text is a decimal number that can be added to a counter.
func IsDecimal(text string) bool {
	_, ok := parseDecimal(text)
	return ok
}

// parseDecimal parses digits with an optional sign, decimal point and exponent, and rounds the value to the
// precision of a .NET decimal. It returns false if the text is malformed, or if the exponent or the value is
// out of range.
func parseDecimal(text string) (*big.Rat, bool) {
	if !looksLikeNumber([]byte(text)) {
		return nil, false
	}
	if i := strings.IndexAny(text, "eE"); i >= 0 {
		if exponent, err := strconv.Atoi(text[i+1:]); err != nil || exponent > maxExponent || exponent < -maxExponent {
			return nil, false
		}
	}
	exact, ok := new(big.Rat).SetString(text)
	if !ok {
		return nil, false
	}
	return roundToDecimal(exact)
}

// roundToDecimal rounds x to as many decimal places as fit in decimalBits, with ties going to the even digit.
// It returns false if x is too large.
func roundToDecimal(x *big.Rat) (*big.Rat, bool) {
	ten := big.NewInt(10)
	scale := new(big.Int).Exp(ten, big.NewInt(maxDecimalPlaces), nil)
	for ; scale.Sign() > 0; scale.Quo(scale, ten) {
		digits, remainder := new(big.Int).DivMod(new(big.Int).Mul(x.Num(), scale), x.Denom(), new(big.Int))
		if comparedToHalf := remainder.Lsh(remainder, 1).Cmp(x.Denom()); comparedToHalf > 0 ||
			(comparedToHalf == 0 && digits.Bit(0) == 1) {
			digits.Add(digits, big.NewInt(1))
		}
		if digits.BitLen() <= decimalBits {
			return new(big.Rat).SetFrac(digits, scale), true
		}
	}
	return nil, false
}
