package data

import (
	"math"
	"math/big"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// A counter's arithmetic is part of the log's meaning: the results must stay the same in every release.

const (
	// longestNumber is the length in bytes up to which a value can be a number.
	longestNumber = 64
	// A decimal is a whole number of 96 bits, divided by a power of ten, as in .NET.
	decimalBits = 96
	mostPlaces  = 28
	// mostExponent keeps the numbers small with which a decimal is computed.
	mostExponent = 999
)

// looksLikeNumber says whether a value has to stay in memory, because a counter may read the value.
func looksLikeNumber(value []byte) bool {
	if len(value) == 0 || len(value) > longestNumber {
		return false
	}
	for _, c := range value {
		if (c < '0' || c > '9') && !strings.ContainsRune("+-.eE", rune(c)) {
			return false
		}
	}
	return true
}

// count returns a counter's next value, or the original's words for why there is none.
func count(before string, w *wire.DataWrite) (after, refusal string) {
	if by, ok := w.GetChange().(*wire.DataWrite_AddDecimal); ok {
		return addDecimals(before, by.AddDecimal)
	}
	n, err := strconv.ParseInt(before, 10, 64)
	switch {
	case err != nil:
		return "", "Value is not an integer."
	case w.GetSubtract() == math.MinInt64:
		return "", "Integer decrement overflow."
	}
	by := w.GetAdd() - w.GetSubtract()
	if sum := n + by; sum > n == (by > 0) {
		return strconv.FormatInt(sum, 10), ""
	}
	return "", "Integer increment overflow."
}

func addDecimals(before, by string) (after, refusal string) {
	a, isNumber := parseDecimal(before)
	b, ok := parseDecimal(by)
	if !isNumber || !ok {
		return "", "Value is not a decimal number."
	}
	sum, ok := nearest(a.Add(a, b))
	if !ok {
		return "", "Decimal increment overflow."
	}
	return strings.TrimSuffix(strings.TrimRight(sum.FloatString(mostPlaces), "0"), "."), ""
}

// IsDecimal says whether a counter can add the text.
func IsDecimal(text string) bool {
	_, ok := parseDecimal(text)
	return ok
}

// parseDecimal reads digits with a sign, a point and an exponent, each of which may be missing.
func parseDecimal(text string) (*big.Rat, bool) {
	if !looksLikeNumber([]byte(text)) {
		return nil, false
	}
	if i := strings.IndexAny(text, "eE"); i >= 0 {
		if exponent, err := strconv.Atoi(text[i+1:]); err != nil || exponent > mostExponent || exponent < -mostExponent {
			return nil, false
		}
	}
	exact, ok := new(big.Rat).SetString(text)
	if !ok {
		return nil, false
	}
	return nearest(exact)
}

// nearest returns the decimal with the most places that is nearest to x. Halves go to the even digit.
func nearest(x *big.Rat) (*big.Rat, bool) {
	ten := big.NewInt(10)
	scale := new(big.Int).Exp(ten, big.NewInt(mostPlaces), nil)
	for ; scale.Sign() > 0; scale.Quo(scale, ten) {
		digits, rest := new(big.Int).DivMod(new(big.Int).Mul(x.Num(), scale), x.Denom(), new(big.Int))
		if half := rest.Lsh(rest, 1).Cmp(x.Denom()); half > 0 || half == 0 && digits.Bit(0) == 1 {
			digits.Add(digits, big.NewInt(1))
		}
		if digits.BitLen() <= decimalBits {
			return new(big.Rat).SetFrac(digits, scale), true
		}
	}
	return nil, false
}
