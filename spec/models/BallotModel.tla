----------------------------- MODULE BallotModel -----------------------------
(* One ballot in one log, up to its reservation, under both dissent          *)
(* policies. Votes arrive one at a time and in any order, including forged   *)
(* votes and every vote that a liar can sign.                                *)
EXTENDS Model

\* The trustees of whom a second, different vote has reached the log within one vote lifetime.
VARIABLE doubled

Choices == <<X, Y, Abstention>>
Times == IF Has("lost disk") THEN 0..2 ELSE {0}
Votes == {Vote(First, "old", choice, time) : choice \in Range(Choices), time \in Times}
S == LogOf(Honest)

\* Honest trustees are interchangeable, and so are X and Y. One order of their choices is enough.
Assignments ==
    LET Count(f, k) == Cardinality({n \in Honest : f[n] = k})
    IN {f \in [Honest -> DOMAIN Choices] :
            Count(f, 1) >= Count(f, 2) /\ \A m, n \in Honest : m < n => f[m] <= f[n]}

ModelInit ==
    /\ cluster \in {ClusterWith(outvote) : outvote \in BOOLEAN}
    /\ \E f \in IF Has("lost disk") THEN {[n \in Honest |-> 1]} ELSE Assignments :
           InitWith([n \in Honest |-> {Vote(First, "old", Choices[f[n]], 0)}])
    /\ doubled = {}

Arrive(n, vote) ==
    LET b == BallotOrNew(S, First)
        isSecond == /\ n \in Voters(b) \cap Signers(vote)
                    /\ b.first[n].choice # vote.choice
                    /\ b.first[n].time - vote.time \in -Lifetime("old")..Lifetime("old")
    IN /\ \/ Read(Honest, <<VoteEntry(n, vote)>>)
          \/ n \notin doubled /\ isSecond /\ RecordVote(S, n, vote) = {} /\ UNCHANGED vars
       /\ doubled' = doubled \cup When(isSecond, n)

Follow ==
    /\ First \in Ids(S)
    /\ LET moves == Moves(S.ballots[First], Active(S)) \cup {Move("THRESHOLD_REACHED", X)}
       IN ReadOne(Honest, {MoveEntry(First, move) : move \in moves}
                              \cup {BanEntry(First, n) : n \in Convicted(S.ballots[First])}
                              \cup {Entry("reserve", First)}
                              \* The code applies a ban that is due before the ballot expires.
                              \cup When(IsSettled(S), Entry("expire", First)))

\* Trustee 1 asks for a second vote, and its node may have lost its disk before.
Forget ==
    /\ Has("lost disk") /\ Cardinality(signed[1]) = 1
    /\ LoseDisk(1, {}) \/ \E vote \in Votes : SignNew({1}, vote)

ModelNext ==
    \/ \E n \in Trustees, vote \in Votes : Arrive(n, vote)
    \/ (Follow \/ Forget) /\ UNCHANGED doubled

Spec == ModelInit /\ [][ModelNext]_<<vars, doubled>>

\* A double vote that reaches the log has its author banned by the end of the segment.
DoubleVoteIsDetected == IsSettled(S) => doubled \subseteq S.banned
=============================================================================
