package s3fifo

import "time"

// An expiryHeap has all nodes, the one that expires first on top. It implements heap.Interface.
type expiryHeap[V any] struct {
	nodes     []*node[V]
	expiresAt func(*V) time.Duration
}

func (h *expiryHeap[V]) Len() int { return len(h.nodes) }

func (h *expiryHeap[V]) Less(i, j int) bool {
	return h.expiresAt(&h.nodes[i].value) < h.expiresAt(&h.nodes[j].value)
}

func (h *expiryHeap[V]) Swap(i, j int) {
	h.nodes[i], h.nodes[j] = h.nodes[j], h.nodes[i]
	h.nodes[i].heapIndex, h.nodes[j].heapIndex = uint32(i), uint32(j)
}

func (h *expiryHeap[V]) Push(added any) {
	n := added.(*node[V])
	n.heapIndex = uint32(len(h.nodes))
	h.nodes = append(h.nodes, n)
}

func (h *expiryHeap[V]) Pop() any {
	last := len(h.nodes) - 1
	n := h.nodes[last]
	h.nodes[last] = nil
	h.nodes = h.nodes[:last]
	return n
}
