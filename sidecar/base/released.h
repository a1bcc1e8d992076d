/*
 * Words in messages that a released version has no code for. Either its programs search our
 * messages for them, or we have to search its messages. So they must not change. New cases get a
 * code instead. jobs/claim.h has one more such text.
 */
#ifndef GAVEL_BASE_RELEASED_H
#define GAVEL_BASE_RELEASED_H

/* In a status's detail while the store fails. Up to 0.4.0 there is no member `store_problem`. */
#define RELEASED_STORE_PROBLEM "the store"

/* In the error unknown-election, from a sidecar that has only named locks. */
#define RELEASED_NO_ELECTION "--no-election"

/* In the error bad-request, if the sidecar is too old for the request. */
#define RELEASED_UNKNOWN_VERB "unknown verb"
#define RELEASED_UNKNOWN_VERB_0_1 "verbs: "

/* How 0.2.0 refuses a job's options and names. Our own refusals of a job must avoid these words. */
#define RELEASED_BAD_JOB_OPTIONS "0|1 [ELECTION]"
#define RELEASED_BAD_JOB_NAME "use 1 to 59"

/* `gavelctl job` recognizes the wait for a job's record by these words, and a first run by
 * EFFICIENCY_HINT right after them. Since 0.5.0 it prints JOB_WAIT_NEWER_TEXT in their place. */
#define RELEASED_JOB_WAIT_NEWER "there is no sure record of the last run; this takes one ttl"

/* The shell client looks for this in gavelctl's error. */
#define RELEASED_SEVERAL_SIDECARS "several sidecars"

#endif
