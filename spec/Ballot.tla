------------------------------- MODULE Ballot -------------------------------
(* One ballot: its votes, the detector, and the moves that follow from the   *)
(* votes. A "row" is a row of the table in docs/design/protocol.md. The code is in  *)
(* ballot.rs, detector.rs and fsm.rs of crates/core/protocol.                     *)
EXTENDS Cluster

OpenStates == {"COLLECTING", "THRESHOLD_REACHED"}
AbortedStates == {"ABORTED_BYZANTINE", "ABORTED_SPLIT", "ABORTED_TIMEOUT"}
States == OpenStates \cup AbortedStates \cup {"SUBMITTED", "CONFIRMED", "FAILED"}
Outcomes == {"CONFIRMED", "REVERTED", "CANCELLED", "NONCE_TAKEN", "UNDONE"}

NewBallot(rules, requested) ==
    [rules      |-> rules,      \* A ballot keeps the rules under which it opened.
     requested  |-> requested,  \* A try of a request accepts only this value.
     state      |-> "COLLECTING",
     first      |-> <<>>,       \* The choice and time of each trustee's first vote.
     second     |-> <<>>,       \* The choices that contradict a first vote.
     counted    |-> {},         \* The voters that are neither late nor struck.
     lies       |-> {},         \* Pairs of a trustee and a violation.
     value      |-> NoValue,
     nonce      |-> NoNonce,
     proven     |-> FALSE,      \* The certificate or the abort proof is in the log.
     outcome    |-> "",         \* What t members have last observed.
     round      |-> 0,
     givenUp    |-> FALSE,
     last       |-> FALSE,      \* The ballot can never get another nonce.
     signers    |-> rules,      \* The rules whose members sign its decision or abort.
     superseded |-> FALSE,
     ending     |-> "",         \* ABORTED after t give-ups of its tx_id, and ENDED after t promises.
     cancellers |-> {}]         \* The requester, if it has cancelled its request during this try.

IsOpen(b) == b.state \in OpenStates
IsAborted(b) == b.state \in AbortedStates
IsDecided(b) == b.nonce # NoNonce \/ b.state \in {"SUBMITTED", "CONFIRMED"}
EndedWithoutNonce(b) == IsAborted(b) \/ (b.state = "FAILED" /\ ~IsDecided(b))
Voters(b) == DOMAIN b.first
IsStarted(b) == ~IsQuorum(Members(b.rules) \ Voters(b), b.rules)
VotedValues(b) == {b.first[n].choice : n \in Voters(b)} \ {Abstention}
For(b, v) == {n \in b.counted : b.first[n].choice = v}

-----------------------------------------------------------------------------
(* The detector. It also looks at late votes and at second votes.            *)

Contradict(one, other, rules) ==
    /\ one.choice # other.choice
    /\ Rule("VoteLifetime", one.time - other.time \in -Lifetime(rules)..Lifetime(rules))

\* Rows 1, 9 and 14. The result is empty if the vote has no effect.
WithVote(b, n, vote) ==
    IF n \notin Voters(b)
    THEN {[b EXCEPT !.first = Put(@, n, [choice |-> vote.choice, time |-> vote.time]),
                    !.counted = IF IsOpen(b) THEN @ \cup {n} ELSE @]}
    ELSE When(/\ n \notin DOMAIN b.second
              /\ Contradict(b.first[n], vote, b.rules)
              /\ IsOpen(b) \/ Keeps("LateVotesAreEvidence"),
              [b EXCEPT !.second = Put(@, n, vote.choice),
                        !.counted = IF IsOpen(b) /\ Outvotes(b.rules) THEN @ \ {n} ELSE @])

ValuesOf(b, n) ==
    ({b.first[n].choice} \cup When(n \in DOMAIN b.second, b.second[n])) \ {Abstention}

IsInMinority(b, n) ==
    \E own \in ValuesOf(b, n) : \E v \in (VotedValues(b) \cup Range(b.second)) \ {own} :
        IsQuorum({m \in Voters(b) \ {n} : v \in ValuesOf(b, m)}, b.rules)

Detect(b, members, banned) ==
    LET double == DOMAIN b.second \cap members
        minority == {n \in (Voters(b) \cap members) \ banned : IsInMinority(b, n)}
    IN [b EXCEPT !.lies = @ \cup {<<n, "DOUBLE_VOTING">> : n \in double}
                            \cup {<<n, "MINORITY_VOTE">> : n \in minority}]

LeadsToBan(violation, rules) ==
    violation = "DOUBLE_VOTING" \/ 2 * Threshold(rules) > Cardinality(Members(rules))

-----------------------------------------------------------------------------
(* The moves. `active` holds the current members that are not banned.        *)

Move(to, value) == [to |-> to, value |-> value]

\* The leading values with t votes. Once a value has reached t, only that value matters.
Reached(b) ==
    LET Count(v) == Cardinality(For(b, v))
        leading == {v \in VotedValues(b) : \A w \in VotedValues(b) : Count(v) >= Count(w)}
        needed == Threshold(b.rules) - (IF Keeps("Threshold") THEN 0 ELSE 1)
    IN {v \in IF b.state = "COLLECTING" THEN leading ELSE {b.value} : Count(v) >= needed}

DueMoves(b, active) ==
    LET reached == Reached(b)
        aborts == ~Outvotes(b.rules)
        HasDissent(v) == \E n \in b.counted \cap active : b.first[n].choice \notin {v, Abstention}
        CanReach(v) == IsQuorum(For(b, v) \cup (active \ Voters(b)), b.rules)
    IN IF ~IsOpen(b) THEN {}
       ELSE IF aborts /\ (DOMAIN b.second # {} \/ \E v \in reached : HasDissent(v))
            THEN {Move("ABORTED_BYZANTINE", NoValue)}                       \* Rows 2, 3 and 8
       ELSE IF b.state = "THRESHOLD_REACHED"
            THEN When(reached = {}, Move("COLLECTING", NoValue))            \* Row 2, outvote
       ELSE IF reached # {}
            THEN {Move("THRESHOLD_REACHED", v) : v \in reached}             \* Row 4
       ELSE When(\A v \in VotedValues(b) \cup {NoValue} : ~CanReach(v),
                 Move("ABORTED_SPLIT", NoValue))                            \* Row 5

\* Row 6. The log has no clock here, so the deadline of a started ballot can pass at any moment.
Moves(b, active) ==
    LET due == DueMoves(b, active)
    IN IF due # {} THEN due
       ELSE When(b.state = "COLLECTING" /\ IsStarted(b), Move("ABORTED_TIMEOUT", NoValue))

\* The statement that nodes sign for a ballot that is aborted or decided.
OutcomeOf(id, b) ==
    IF EndedWithoutNonce(b)
    THEN Abort(id, b.signers, IF IsAborted(b) THEN b.state ELSE "ABORTED_TIMEOUT")
    ELSE Decision(id, b.rules, b.value, b.nonce)
=============================================================================
