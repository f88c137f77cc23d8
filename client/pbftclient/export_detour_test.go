package pbftclient

import "math"

// AvoidDetours keeps the client's requests with the present primary, however slow they are.
func (c *Client) AvoidDetours() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pace.detour.notBefore = math.MaxInt64
}
