package triggers

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"

	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

const (
	// maxSamples is the most samples that one query may read.
	maxSamples = 500_000
	// queryTimeout bounds one evaluation.
	queryTimeout = 2 * time.Second
	// maxQueryRange is how far back a query may read.
	maxQueryRange = 24 * time.Hour
)

// metricNameLabel is the label that holds the name of a series.
const metricNameLabel = "__name__"

// builtinPrefix is the name prefix of the series that need no scrape.
const builtinPrefix = "slimfaas_function_"

var (
	queryParser = parser.NewParser(parser.Options{})
	// sharedEngine is created on first use, because its metrics take 290 KiB in every program of the executable.
	sharedEngine = sync.OnceValue(func() *promql.Engine {
		return promql.NewEngine(promql.EngineOpts{
			MaxSamples:               maxSamples,
			Timeout:                  queryTimeout,
			LookbackDelta:            defaultInterval * lookbackIntervals,
			EnableAtModifier:         true,
			EnableNegativeOffset:     true,
			Parser:                   queryParser,
			NoStepSubqueryIntervalFn: func(int64) int64 { return defaultInterval.Milliseconds() },
		})
	})
)

// query is a compiled trigger query.
type query struct {
	text      string
	selectors [][]*labels.Matcher
	// operandQueries all have a value if an empty result only means that the outermost comparison is false. It is nil if
	// there is no such comparison.
	operandQueries []string
	// maxRange is how far back it reads, or 0 if it reads only the latest values.
	maxRange time.Duration
	// needsScrape is true if it reads more than the built-in series.
	needsScrape bool
}

// compileQuery parses a query and rewrites it to yield a single number, as in SlimFaas for .NET. Multiple
// series are summed, except that an outermost max_over_time takes their maximum.
func compileQuery(text, function, namespace string) (*query, error) {
	if strings.TrimSpace(text) == "" {
		return nil, errors.New("the query is empty")
	}
	expr, err := queryParser.ParseExpr(strings.NewReplacer("${app}", function, "${namespace}", namespace).Replace(text))
	if err != nil {
		// SlimFaas for .NET accepts max(a, b), but PromQL does not.
		if strings.Contains(err.Error(), "for aggregate expression provided, expected 1, got") {
			return nil, fmt.Errorf("%w: use one trigger for each expression; the one that requires the most replicas wins", err)
		}
		return nil, err
	}
	switch expr.Type() {
	case parser.ValueTypeVector, parser.ValueTypeScalar:
	default:
		return nil, fmt.Errorf("the query returns a %s, not a number: wrap a range in a function, such as rate(…[1m])",
			parser.DocumentedType(expr.Type()))
	}
	q := &query{}
	hasComputedDuration := false
	parser.Inspect(expr, func(node parser.Node, path []parser.Node) error {
		hasComputedDuration = hasComputedDuration || computesDuration(node)
		switch n := node.(type) {
		case *parser.MatrixSelector:
			// Prometheus 3 excludes a sample at the very start of a range. SlimFaas for .NET includes it.
			n.Range += time.Millisecond
		case *parser.VectorSelector:
			q.selectors = append(q.selectors, n.LabelMatchers)
			q.needsScrape = q.needsScrape || !strings.HasPrefix(selectedName(n.LabelMatchers), builtinPrefix)
			q.maxRange = max(q.maxRange, selectorRange(n, path))
		}
		return nil
	})
	if hasComputedDuration {
		return nil, errors.New("a range, step or offset cannot be computed: write it as one duration, such as 1m")
	}
	if q.maxRange > maxQueryRange {
		return nil, fmt.Errorf("the query's range is %s, but the maximum is %s",
			userinput.FormatDuration(q.maxRange), userinput.FormatDuration(maxQueryRange))
	}
	q.operandQueries = operandQueries(expr)
	q.text = reduceToNumber(expr).String()
	return q, nil
}

// operandQueries returns, for a comparison that filters, a query for each operand, and one that has a value if their
// series match.
func operandQueries(expr parser.Expr) (texts []string) {
	if paren, ok := expr.(*parser.ParenExpr); ok {
		return operandQueries(paren.Expr)
	}
	comparison, ok := expr.(*parser.BinaryExpr)
	if !ok || !comparison.Op.IsComparisonOperator() || comparison.ReturnBool {
		return nil
	}
	unfiltered := *comparison
	unfiltered.ReturnBool = true
	for _, part := range []parser.Expr{comparison.LHS, comparison.RHS, &unfiltered} {
		if part.Type() == parser.ValueTypeVector {
			part = &parser.AggregateExpr{Op: parser.SUM, Expr: part}
		}
		texts = append(texts, part.String())
	}
	return texts
}

// computesDuration reports whether a node has an expression in place of a duration, as in m[30s*2]. Prometheus
// computes those only when it runs the query, which is too late to know how long samples must be kept.
func computesDuration(node parser.Node) bool {
	switch n := node.(type) {
	case *parser.MatrixSelector:
		return n.RangeExpr != nil
	case *parser.VectorSelector:
		return n.OriginalOffsetExpr != nil
	case *parser.SubqueryExpr:
		return n.RangeExpr != nil || n.StepExpr != nil || n.OriginalOffsetExpr != nil
	}
	return false
}

// selectorRange returns how far back a selector reads, given the nodes that enclose it.
func selectorRange(n *parser.VectorSelector, path []parser.Node) time.Duration {
	lookback := max(n.OriginalOffset, 0)
	for _, parent := range path {
		switch parent := parent.(type) {
		case *parser.MatrixSelector:
			lookback += parent.Range.Truncate(time.Second)
		case *parser.SubqueryExpr:
			lookback += parent.Range + max(parent.OriginalOffset, 0)
		}
	}
	return lookback
}

// selectedName returns the metric name that a selector matches exactly, or "" if it can match several.
func selectedName(selector []*labels.Matcher) string {
	for _, m := range selector {
		if m.Name == metricNameLabel && m.Type == labels.MatchEqual {
			return m.Value
		}
	}
	return ""
}

// reduceToNumber rewrites an expression to yield one number. PromQL matches the series of two operands pod by
// pod, whereas SlimFaas for .NET sums each side first. We do the latter unless the query uses on, ignoring or
// a group modifier.
func reduceToNumber(expr parser.Expr) parser.Expr {
	switch e := expr.(type) {
	case *parser.ParenExpr:
		e.Expr = reduceToNumber(e.Expr)
		return e
	case *parser.UnaryExpr:
		e.Expr = reduceToNumber(e.Expr)
		return e
	case *parser.BinaryExpr:
		matching := e.VectorMatching
		hasExplicitMatching := matching != nil &&
			(matching.On || len(matching.MatchingLabels) > 0 || matching.Card != parser.CardOneToOne)
		switch e.Op {
		case parser.ADD, parser.SUB, parser.MUL, parser.DIV:
			if !hasExplicitMatching {
				e.LHS, e.RHS = reduceToNumber(e.LHS), reduceToNumber(e.RHS)
				return e
			}
		}
	}
	if expr.Type() != parser.ValueTypeVector {
		return expr
	}
	op := parser.ItemType(parser.SUM)
	if call, ok := expr.(*parser.Call); ok && call.Func.Name == "max_over_time" {
		op = parser.MAX
	}
	return &parser.AggregateExpr{Op: op, Expr: expr}
}

// errNoData is returned for a query with an empty result.
var errNoData = errors.New("the query returned no data")

var errQueryTimeout = fmt.Errorf("the query takes longer than %s: use a shorter range, or fewer series", queryTimeout)

// evaluate returns the query's value at now. A comparison that is false has the value 0.
func (q *query) evaluate(
	ctx context.Context, stores storeSet, interval time.Duration, now time.Time,
) (float64, error) {
	defer stores.lock()()
	value, err := evaluateText(ctx, q.text, stores, interval, now)
	if !errors.Is(err, errNoData) || q.operandQueries == nil {
		return value, err
	}
	for _, text := range q.operandQueries {
		operand, err := evaluateText(ctx, text, stores, interval, now)
		if err != nil {
			return 0, err
		}
		if math.IsNaN(operand) {
			return 0, errNoData
		}
	}
	return 0, nil
}

// evaluateText returns the value of a query that yields at most one number. The caller has locked the stores.
func evaluateText(
	ctx context.Context, text string, stores storeSet, interval time.Duration, now time.Time,
) (float64, error) {
	instantQuery, err := sharedEngine().NewInstantQuery(ctx, stores,
		promql.NewPrometheusQueryOpts(false, lookbackIntervals*interval, nil), text, now)
	if err != nil {
		return 0, err
	}
	defer instantQuery.Close()
	result := instantQuery.Exec(ctx)
	if result.Err != nil {
		var tooManySamples promql.ErrTooManySamples
		if errors.As(result.Err, &tooManySamples) || errors.Is(result.Err, errTooManySamples) {
			return 0, errTooManySamples
		}
		if _, ok := errors.AsType[promql.ErrQueryTimeout](result.Err); ok {
			return 0, errQueryTimeout
		}
		return 0, result.Err
	}
	switch value := result.Value.(type) {
	case promql.Scalar:
		return value.V, nil
	case promql.Vector:
		if len(value) == 1 {
			return value[0].F, nil
		}
	}
	return 0, errNoData
}
