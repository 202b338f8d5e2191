package api

import (
	"context"
	"net/url"
	"time"
)

// ConfirmClock tells a lone node that its system clock is right, so that it deletes by age again. It
// fails with KindConflict if that clock is over 10 minutes from now, or if the node has peers. It
// needs the owner role, and is safe to repeat.
func (c *Client) ConfirmClock(ctx context.Context, now time.Time) error {
	return c.doJSON(ctx, &call{op: "confirm clock", method: "POST", path: "/cluster/clock/confirm",
		query: url.Values{"now": {now.UTC().Format(time.RFC3339)}}}, nil)
}
