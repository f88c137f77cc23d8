package pbftclient

import "math"

// AvoidDetours makes the client keep sending its requests to the current primary, however slow they are.
func (c *Client) AvoidDetours() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pace.detour.notBefore = math.MaxInt64
}
