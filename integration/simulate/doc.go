// Package simulate tests whole simulated clusters: their progress beside a sick node, the isolation of
// their tenants, their background jobs, and how their work spreads.
package simulate
