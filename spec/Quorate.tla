------------------------------- MODULE Quorate -------------------------------
(* The whole protocol. A behaviour starts in Init, and each step is one of   *)
(* the actions at the end of this module. The models and the recorded traces *)
(* use the same actions, and differ only in how they choose the arguments.   *)
(*                                                                           *)
(* The store has no variable, because nodes do not trust it. It can show     *)
(* each node any entries that the node accepts, so it can fork the log.      *)
EXTENDS Payment, Endings, Chain

VARIABLES
    log,        \* log[n] is the state that node n has derived from its copy of the log.
    abandoned,  \* abandoned[n] is the history of the copies that node n has discarded.
    forgotten   \* forgotten[n] is the part of signed[n] that was lost with a disk.
vars == <<cluster, signed, chain, log, abandoned, forgotten>>

\* t members may have signed a head that covers this outcome, release, ending or prefix.
IsHeld(s, fact) ==
    IsQuorum(Liars \cup {m \in Honest : fact \in log[m].history \/ fact \in abandoned[m]}, s.rules)

\* The certificate of a change is not enough, because the store can copy it to any branch.
IsChangeHeld(s) == Rule("ChangeIsHeld", \E p \in Prefixes(s) : IsHeld(s, p))

Apply(s, e) ==
    CASE e.op = "vote"    -> RecordVote(s, e.by, e.vote)
      [] e.op = "exclude" -> Exclude(s, e.member)
      [] e.op = "unban"   -> Unban(s, e.member, e.operators)
      [] e.op = "propose" -> Propose(s, e.by, e.id, e.value)
      [] e.op = "request" -> OpenRequest(s, e.by, e.name, e.request)
      [] e.op = "answer"  -> RecordAnswer(s, e.by, e.answer)
      [] e.op = "release" -> Release(s, e.request, e.id)
      [] e.op = "end"     -> EndEarly(s, e.id)
      [] e.op = "lapse"   -> Lapse(s, e.request)
      [] e.op = "close"   -> Close(s, e.request)
      [] e.op = "cancel"  -> Cancel(s, e.name, e.request)
      [] e.op = "finish cancelling" -> FinishCancelling(s, e.request)
      [] e.op = "give up for good"  -> RecordGiveUp(s, e.by, e.tx)
      [] e.op = "follow give-ups"   -> FollowGiveUps(s, e.tx)
      [] e.op = "promise" -> RecordPromise(s, e.by, e.tx)
      [] OTHER -> IF e.id \notin Ids(s) THEN {} ELSE
            CASE e.op = "advance"   -> Advance(s, e.id, e.move)
              [] e.op = "expire"    -> Expire(s, e.id)
              [] e.op = "ban"       -> Ban(s, e.id, e.member)
              [] e.op = "reserve"   -> Reserve(s, e.id)
              [] e.op = "prove"     -> Prove(s, e.id)
              [] e.op = "give up"   -> GiveUp(s, e.id, e.operators)
              [] e.op = "renew"     -> Renew(s, e.id)
              [] e.op = "conclude"  -> Conclude(s, e.id, e.outcome)
              [] e.op = "enact"     -> {next \in Enact(s, e.id) : IsChangeHeld(s)}
              [] e.op = "supersede" -> Supersede(s, e.id)

RECURSIVE ApplyAll(_, _)
ApplyAll(s, entries) ==
    IF entries = <<>> THEN {s}
    ELSE UNION {ApplyAll(next, Tail(entries)) : next \in {Noted(it) : it \in Apply(s, Head(entries))}}

\* No move and no ban is due. The code reaches such a state at the end of every segment.
IsSettled(s) ==
    /\ \A id \in Ids(s) : /\ IsAtRest(s, id)
                          /\ ~IsObsolete(s, id)
                          /\ Convicted(s.ballots[id]) \cap Active(s) \subseteq s.pardoned
    /\ \A g \in s.giveUps : ~HasGiveUps(s, g[2])

-----------------------------------------------------------------------------
(* What an honest node signs. The code is in crates/core/engine/src/engine.       *)

Journal(n, kinds) == {it \in signed[n] \ forgotten[n] : it.kind \in kinds}

MayVote(n, vote) ==
    LET Differs(old) == old.kind = "vote" /\ old.id = vote.id /\ old.choice # vote.choice
    IN /\ Rule("VoteGuard", \A old \in Journal(n, {"vote"}) : ~Differs(old))
       /\ Rule("Quarantine",
               \A old \in forgotten[n] : Differs(old) => vote.time > old.time + Lifetime(old.rules))

JournalApproves(n, request) ==
    LET answers == {a \in Journal(n, {"answer"}) : a.request = request}
    IN \E a \in answers : a.approves /\ \A other \in answers : other.counter <= a.counter

OwesVote(n, vote) ==
    \E r \in ReleasesOf(log[n], vote.id) :
        /\ vote.choice = r.value
        /\ <<n, r.request>> \in log[n].approvals
        /\ Rule("ApprovalInJournal", JournalApproves(n, r.request))
        /\ Rule("ReleaseIsHeld", IsHeld(log[n], r))

\* A SUBMITTED ballot is in an even round, so this observation ends its ballot.
IsLast(seen) == seen.outcome = "NONCE_TAKEN" /\ seen.round % 2 = 1

MaySignOutcome(n, outcome) ==
    LET s == log[n]
        b == s.ballots[outcome.id]
        \* This log had the old reservation too, and has replaced its nonce.
        WasRenewed(old) == old.kind = "decision" /\ outcome.kind = "decision" /\ old \in s.history
    IN /\ outcome.id \in Ids(s)
       /\ IsDecided(b) \/ (EndedWithoutNonce(b) /\ s.changing = NoId)
       /\ ~b.proven /\ ~(b.superseded /\ IsDecided(b))
       /\ outcome = OutcomeOf(outcome.id, b)
       /\ Rule("OutcomeIsHeld", IsHeld(s, outcome))
       /\ Rule("OutcomeGuard", \A old \in Journal(n, {"decision", "abort"}) :
                                   old.id = outcome.id =>
                       old = outcome \/ WasRenewed(old) \/ (b.superseded /\ old.kind = "abort"))
       /\ Rule("LastNonceGuard", \A seen \in Journal(n, {"observation"}) :
                   IsLast(seen) /\ seen.id = outcome.id => b.nonce \in {seen.nonce, NoNonce})
       /\ Rule("PromiseGuard", \A promise \in Journal(n, {"promise"}) :
                   promise.tx = outcome.id.tx => outcome.kind = "abort")

\* A node promises whether or not its own operator has given up. Its log shows what has become of
\* the tries that it has, but says nothing about a later try.
MayPromise(n, promise) ==
    LET s == log[n]
    IN /\ promise.rules = s.rules /\ s.changing = NoId
       /\ \E id \in AwaitingPromises(s, promise.tx) : Rule("EndingIsHeld", IsHeld(s, Ending(id)))
       /\ Rule("NoLaterDecision",
               \A old \in Journal(n, {"decision"}) : old.id.tx = promise.tx => old.id \in Ids(s))

\* The outcome is free here, because a node's endpoint can lag or lie.
MayObserve(n, seen) ==
    /\ seen.id \in Ids(log[n])
    /\ seen.nonce = log[n].ballots[seen.id].nonce
    /\ seen.round \in {log[n].ballots[seen.id].round, RoundFor(log[n].ballots[seen.id], seen.outcome)}
    /\ IsLast(seen) => \A old \in Journal(n, {"decision"}) : old.id = seen.id => old \in log[n].history

MaySign(n, statement) ==
    CASE statement.kind = "vote" -> MayVote(n, statement)
      [] statement.kind \in {"decision", "abort"} -> MaySignOutcome(n, statement)
      [] statement.kind = "observation" -> MayObserve(n, statement)
      [] statement.kind = "answer" -> statement.request \in log[n].requests
      [] statement.kind = "promise" -> MayPromise(n, statement)

-----------------------------------------------------------------------------
(* The actions. A step of a group stands for one step of each of its nodes.  *)
(* "= TRUE" makes TLC evaluate a condition once instead of branching on it.  *)

\* A model can start with statements that are already signed, to save states.
InitWith(statements) ==
    /\ signed = statements
    /\ chain = <<>>
    /\ log = [n \in Honest |-> EmptyLog]
    /\ abandoned = [n \in Honest |-> {}]
    /\ forgotten = [n \in Honest |-> {}]
Init == InitWith([n \in Honest |-> {}])

LogOf(group) == log[CHOOSE n \in group : TRUE]
Update(f, group, New(_)) == [n \in Honest |-> IF n \in group THEN New(n) ELSE f[n]]

\* Nodes that have the same state read the same entries.
Read(group, entries) ==
    /\ \E s \in ApplyAll(LogOf(group), entries) :
           /\ \A n \in group : log[n] = LogOf(group)
           /\ log' = Update(log, group, LAMBDA n : s)
    /\ UNCHANGED <<cluster, signed, chain, abandoned, forgotten>>

\* Nodes discard their copies of the log, and can then read another branch.
Rewind(group) ==
    /\ log' = Update(log, group, LAMBDA n : EmptyLog)
    /\ abandoned' = Update(abandoned, group, LAMBDA n : abandoned[n] \cup log[n].history)
    /\ UNCHANGED <<cluster, signed, chain, forgotten>>

\* A vote that is signed by this action alone is one that the trustee has asked for directly.
Sign(group, statement) ==
    /\ (\A n \in group : MaySign(n, statement)) = TRUE
    /\ signed' = Update(signed, group, LAMBDA n : signed[n] \cup {statement})
    /\ forgotten' = Update(forgotten, group, LAMBDA n : forgotten[n] \ {statement})
    /\ UNCHANGED <<cluster, chain, log, abandoned>>

\* Nodes vote by themselves only for a released request, to abstain in a ballot of direct votes, or
\* to repeat an earlier choice.
VoteUnasked(group, vote) ==
    /\ (\A n \in group :
           \/ OwesVote(n, vote)
           \/ /\ vote.choice = Abstention
              /\ vote.id \in Ids(log[n]) /\ log[n].ballots[vote.id].requested = NoValue
           \/ \E old \in signed[n] : old.kind = "vote" /\ old.id = vote.id /\ old.choice = vote.choice
       ) = TRUE
    /\ Sign(group, vote)

\* `kept` is empty, unless an operator restores a plain copy of the disk instead of a backup.
LoseDisk(n, kept) ==
    /\ forgotten' = [forgotten EXCEPT ![n] = signed[n] \ kept]
    /\ UNCHANGED <<cluster, signed, chain, log, abandoned>>

\* A node sends a payment or its cancellation. Nothing changes, because anybody could have sent it.
Deliver(n, nonce, tx) ==
    /\ (\E id \in Ids(log[n]) :
           LET b == log[n].ballots[id]
           IN /\ b.state = "SUBMITTED" /\ b.nonce = nonce
              /\ IF b.givenUp THEN tx = Cancellation ELSE b.proven /\ HasPayload(tx, id, b.value)
       ) = TRUE
    /\ UNCHANGED vars

Execute(tx) ==
    /\ MayExecute(tx) = TRUE
    /\ chain' = Append(chain, tx)
    /\ UNCHANGED <<cluster, signed, log, abandoned, forgotten>>

\* The chain undoes every transaction from this nonce on, even if its block was final.
Reorganise(nonce) ==
    /\ nonce < Len(chain)
    /\ chain' = SubSeq(chain, 1, nonce)
    /\ UNCHANGED <<cluster, signed, log, abandoned, forgotten>>
=============================================================================
