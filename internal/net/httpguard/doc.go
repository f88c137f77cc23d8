// Package httpguard protects HTTP ports from requests that were made on behalf of somebody else, and makes sure that a
// caller gets its refusal.
package httpguard
