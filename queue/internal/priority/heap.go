// Package priority provides a generic priority queue for the state machine and the dispatcher.
package priority

// Heap is a binary min-heap. Use New to create one.
type Heap[T any] struct {
	items []T
	less  func(a, b T) bool
}

// New returns an empty heap that is ordered by less.
func New[T any](less func(a, b T) bool) Heap[T] { return Heap[T]{less: less} }

// Items returns the elements in heap order, which is not sorted. The caller must not modify the slice.
func (h *Heap[T]) Items() []T { return h.items }

// TakeAll empties the heap and returns its elements in no particular order.
func (h *Heap[T]) TakeAll() []T {
	items := h.items
	h.items = nil
	return items
}

// Len returns the number of elements.
func (h *Heap[T]) Len() int { return len(h.items) }

// Top returns the smallest element. The heap must not be empty.
func (h *Heap[T]) Top() T { return h.items[0] }

// Push adds x to the heap.
func (h *Heap[T]) Push(x T) {
	h.items = append(h.items, x)
	for i := len(h.items) - 1; i > 0; {
		parent := (i - 1) / 2
		if !h.less(h.items[i], h.items[parent]) {
			return
		}
		h.items[i], h.items[parent] = h.items[parent], h.items[i]
		i = parent
	}
}

// Pop removes and returns the smallest element. The heap must not be empty.
func (h *Heap[T]) Pop() T {
	first := h.items[0]
	last := len(h.items) - 1
	h.items[0] = h.items[last]
	var zero T
	h.items[last] = zero
	h.items = h.items[:last]
	for i := 0; ; {
		child := 2*i + 1
		if child >= last {
			break
		}
		if right := child + 1; right < last && h.less(h.items[right], h.items[child]) {
			child = right
		}
		if !h.less(h.items[child], h.items[i]) {
			break
		}
		h.items[i], h.items[child] = h.items[child], h.items[i]
		i = child
	}
	// Release memory when a large heap has become mostly empty.
	if cap(h.items) > 1024 && len(h.items) < cap(h.items)/4 {
		h.items = append(make([]T, 0, cap(h.items)/2), h.items...)
	}
	return first
}
