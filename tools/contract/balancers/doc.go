// Package balancers tests the configurations in deploy/nginx and deploy/haproxy with the real balancers, in front of
// both kinds of proxy. "bash .ci/run balancers" fetches the balancers and runs it.
package balancers
