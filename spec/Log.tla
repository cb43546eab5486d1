--------------------------------- MODULE Log ---------------------------------
(* The state that a node derives from its copy of the replicated log, and    *)
(* the entries for votes and bans. The code is in crates/core/protocol/src/state. *)
(*                                                                           *)
(* Each kind of entry is an operator that takes the state s. It returns a    *)
(* set with the next state, or the empty set if the entry is refused.        *)
EXTENDS Ballot

EmptyLog ==
    [rules     |-> cluster.genesis,
     ballots   |-> <<>>,
     banned    |-> {},
     pardoned  |-> {},     \* The members whose ban has ever been lifted.
     nextNonce |-> 0,
     proposals |-> <<>>,   \* Each member's proposal of new rules.
     changing  |-> NoId,   \* The change of rules that is decided and not yet in force.
     requests  |-> {},     \* The open requests.
     makers    |-> <<>>,   \* The requester of each, by a name that outlasts its keys.
     cancelled |-> {},     \* Those that are cancelled, and wait for an abort proof.
     approvals |-> {},     \* Pairs of a member and a request.
     counters  |-> <<>>,   \* The counter of the last answer, by member and tx_id.
     releases  |-> {},     \* The releases in force.
     giveUps   |-> {},     \* Pairs of a member and a tx_id without a nonce, while they are fewer than t.
     promises  |-> {},     \* The same for promises.
     history   |-> {}]     \* Every outcome, release, cancellation, ending and prefix of this log.

Ids(s) == DOMAIN s.ballots
Active(s) == Members(s.rules) \ s.banned
IsAtRest(s, id) == DueMoves(s.ballots[id], Active(s)) = {}
ProposedAs(s, id) == {p.value : p \in {q \in Range(s.proposals) : q.id = id}}
ReleasesOf(s, id) == {r \in s.releases : r.id = id}
Facts(s, kinds) == {it \in s.history : "kind" \in DOMAIN it /\ it.kind \in kinds}

\* Keys that have left the rules count for nothing, even in a ballot of their own epoch.
HasQuorum(s, statement, rules) == IsQuorum(Signers(statement) \cap Members(s.rules), rules)

Store(s, id, b) ==
    [s EXCEPT !.ballots = Put(@, id, b),
              !.history = @ \cup When(EndedWithoutNonce(b) \/ IsDecided(b), OutcomeOf(id, b))]

BallotOrNew(s, id) ==
    IF id \in Ids(s) THEN s.ballots[id]
    ELSE IF ReleasesOf(s, id) = {} THEN NewBallot(s.rules, NoValue)
    ELSE NewBallot(s.rules, (CHOOSE r \in ReleasesOf(s, id) : TRUE).value)

Accepts(s, id, b, choice) ==
    IF id.change
    THEN \E v \in ProposedAs(s, id) \cup When(IsDecided(b), b.value) : choice \in {v, Abstention}
    ELSE IF b.requested # NoValue THEN choice \in {b.requested, Abstention}
    ELSE id.try = 1

RecordVote(s, n, vote) ==
    LET b == BallotOrNew(s, vote.id)
    IN IF /\ Rule("VerifyVotes", n \in Signers(vote))
          /\ n \in Active(s) \cap Members(b.rules)
          /\ vote.rules = b.rules
          /\ Accepts(s, vote.id, b, vote.choice)
       THEN {Store(s, vote.id, Detect(c, Members(s.rules), s.banned)) : c \in WithVote(b, n, vote)}
       ELSE {}

\* Rows 2 to 6 and 8.
Advance(s, id, move) ==
    LET b == s.ballots[id]
        asked == IF Keeps("AbortIsFinal") \/ ~IsAborted(b) THEN b
                 ELSE [b EXCEPT !.state = "COLLECTING"]
    IN When(move \in Moves(asked, Active(s)),
            Store(s, id, [b EXCEPT !.state = move.to, !.value = move.value]))

\* Row 7.
Expire(s, id) ==
    When(s.ballots[id].state = "COLLECTING" /\ ~IsStarted(s.ballots[id]) /\ IsAtRest(s, id),
         [s EXCEPT !.ballots = Drop(@, {id})])

Convicted(b) == {lie[1] : lie \in {l \in b.lies : LeadsToBan(l[2], b.rules)}}

\* The ballot moves before the ban, because the dissent of a banned member does not count.
Ban(s, id, n) ==
    When(n \in Convicted(s.ballots[id]) \cap Active(s) /\ Rule("MoveBeforeBan", IsAtRest(s, id)),
         [s EXCEPT !.banned = @ \cup {n}])

\* A ban for accusations or for silence. Its grounds are not modelled, so it can hit anybody.
Exclude(s, n) == When(n \in Active(s), [s EXCEPT !.banned = @ \cup {n}])

Unban(s, n, operators) ==
    When(n \in s.banned /\ IsQuorum(operators, s.rules),
         [s EXCEPT !.banned = @ \ {n}, !.pardoned = @ \cup {n}])
=============================================================================
