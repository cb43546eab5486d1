//! Writes a known list of payments in many ways, with and without damage. The reader must find the
//! same payments, or else name the damaged place in an error or a warning.

use std::path::Path;
use std::process::Command;

use fastrand::Rng;
use quorate_invoice::Finding;
use quorate_invoice::amount::plain;
use quorate_sheet::{Note, Options};
use rust_xlsxwriter::{Format, Formula, Workbook, XlsxError};

use crate::agreement::reviewed;
use crate::{order, read};

/// The workbooks of the first so many seeds are in `files/libreoffice`, as LibreOffice saved them.
const KEPT: u64 = 20;

struct Payment {
    number: u32,
    payee: &'static str,
    asset: &'static str,
    /// The amount in ten-thousandths.
    units: u64,
    memo: &'static str,
}

impl Payment {
    fn text(&self, column: &str) -> String {
        match column {
            "id" => format!("inv-{:05}", self.number),
            "payee" => self.payee.into(),
            "asset" => self.asset.into(),
            "amount" => plain(&self.units.to_string(), -4),
            _ => self.memo.into(),
        }
    }
}

struct Case {
    random: Rng,
    payments: Vec<Payment>,
    columns: [&'static str; 5],
    /// The index of the header's row.
    top: usize,
    has_total: bool,
    /// The index of the payment that any damage hits. It is never the last one.
    victim: usize,
    /// What a message must contain to name the damaged place. An intact file has none.
    places: Vec<String>,
}

fn one_of<T: Copy>(random: &mut Rng, all: &[T]) -> T {
    all[random.u32(..all.len() as u32) as usize]
}

impl Case {
    fn new(seed: u64) -> Self {
        let mut random = Rng::with_seed(seed);
        let payments: Vec<_> = (0..random.u32(2..7))
            .map(|at| Payment {
                number: at * 100 + random.u32(1..100),
                payee: one_of(
                    &mut random,
                    &[
                        "acme",
                        "Müller & Söhne",
                        "Globex, Inc.",
                        "0x70997970C51812dc3A010C7d01b50e0d17dc79C8",
                    ],
                ),
                asset: one_of(&mut random, &["ETH", "USDC", "EURe"]),
                units: random.u64(1..100_000) * one_of(&mut random, &[1, 100, 10_000, 1_000_000]),
                memo: one_of(
                    &mut random,
                    &[
                        "",
                        "",
                        "March",
                        "27\" screen",
                        "Rent; heating, water",
                        "Café €",
                    ],
                ),
            })
            .collect();
        let mut columns = ["id", "payee", "amount", "asset", "memo"];
        columns.sort_by_cached_key(|_| random.u32(..));
        Self {
            victim: random.u32(..payments.len() as u32 - 1) as usize,
            top: one_of(&mut random, &[0, 2]),
            has_total: random.u32(..4) == 0,
            payments,
            columns,
            random,
            places: Vec::new(),
        }
    }

    fn total(&self) -> u64 {
        self.payments.iter().map(|it| it.units).sum()
    }

    fn column(&self, name: &str) -> usize {
        self.columns.iter().position(|it| *it == name).unwrap()
    }

    fn damage(&mut self, index: usize) {
        self.places
            .extend([':', ','].map(|end| format!("row {}{end}", index + 1)));
    }

    fn csv(&mut self) -> Vec<u8> {
        let separator = one_of(&mut self.random, &[",", ",", ";", "\t"]);
        let (gap, mark) = one_of(
            &mut self.random,
            &[
                ("", "."),
                (",", "."),
                ("'", "."),
                ("", ","),
                (".", ","),
                ("\u{a0}", ","),
            ],
        );
        let amount = |units: u64| {
            let whole = (units / 10_000).to_string();
            let groups: Vec<_> = whole
                .as_bytes()
                .rchunks(3)
                .rev()
                .map(String::from_utf8_lossy)
                .collect();
            let part = format!("{:04}", units % 10_000);
            format!(
                "{}{mark}{}",
                groups.join(gap),
                part.strip_suffix("00").unwrap_or(&part)
            )
        };
        let quotes_all = self.random.u32(..5) == 0;
        let quote =
            |text: String| match quotes_all || text.contains(separator) || text.contains('"') {
                true => format!("\"{}\"", text.replace('"', "\"\"")),
                false => text,
            };
        let mut rows = [vec!["Payments for March 2026".to_owned()], vec![]][..self.top].to_vec();
        rows.push(self.columns.map(|it| quote(it.to_uppercase())).into());
        for payment in &self.payments {
            rows.push(
                self.columns
                    .map(|it| {
                        quote(if it == "amount" {
                            amount(payment.units)
                        } else {
                            payment.text(it)
                        })
                    })
                    .into(),
            );
        }
        let total = |column| match column {
            "id" => "Total".into(),
            "amount" => quote(amount(self.total())),
            _ => String::new(),
        };
        rows.extend(self.has_total.then(|| self.columns.map(total).into()));
        if self.random.u32(..4) > 0 {
            self.edit_carelessly(&mut rows, separator);
        }
        let (end, trims) = (
            one_of(&mut self.random, &["\n", "\r\n", "\r"]),
            self.random.bool(),
        );
        let line = |row: &Vec<String>| {
            row.join(separator)
                .trim_end_matches(|c| trims && separator.contains(c))
                .to_owned()
                + end
        };
        let text: String = rows.iter().map(line).collect();
        match self.random.u32(..4) {
            0 => encoding_rs::WINDOWS_1252.encode(&text).0.into(),
            1 => format!("\u{feff}{text}")
                .encode_utf16()
                .flat_map(u16::to_le_bytes)
                .collect(),
            _ => text.into(),
        }
    }

    fn edit_carelessly(&mut self, rows: &mut Vec<Vec<String>>, separator: &str) {
        let (mut at, amount, memo) = (
            self.top + 1 + self.victim,
            self.column("amount"),
            self.column("memo"),
        );
        let any = self.random.u32(..5) as usize;
        match self.random.u32(..9) {
            0 => rows[at][amount] = rows[at][amount].replace('"', ""),
            1 => rows[at][memo] = "\"urgent".into(),
            2 => (rows[at][memo], rows[at + 1][memo]) = ("\"urgent".into(), "late\"".into()),
            3 => rows[at] = vec![rows[at].join(if separator == ";" { "," } else { ";" })],
            4 => rows[at][any].clear(),
            5 => {
                rows[at] = vec![format!(
                    "\"{}\"",
                    rows[at].join(separator).replace('"', "\"\"")
                )]
            }
            6 => {
                rows[self.top..=at].rotate_right(1);
                at = self.top;
            }
            7 => {
                let next = rows.remove(at);
                at -= 1;
                rows[at] = vec![rows[at].join(separator) + &next.join(separator)];
            }
            _ => {
                let rest = rows[at].split_off(any.max(1));
                rows.insert(at + 1, rest);
                self.damage(at + 1);
            }
        }
        self.damage(at);
    }

    fn workbook(&mut self) -> Result<Vec<u8>, XlsxError> {
        let (mut book, top) = (Workbook::new(), self.top as u32);
        let (sheet, format) = (book.add_worksheet(), |code| {
            Format::new().set_num_format(code)
        });
        let [id, amount] = ["id", "amount"].map(|it| self.column(it) as u16);
        let value = |units| units as f64 / 1e4;
        sheet
            .write(0, 0, "Payments for March 2026")?
            .write_row(top, 0, self.columns)?;
        for (row, payment) in (top + 1..).zip(&self.payments) {
            sheet.write_row(row, 0, self.columns.map(|it| payment.text(it)))?;
            if self.random.bool() {
                sheet.write_with_format(row, id, payment.number, &format("\"inv-\"00000"))?;
            }
            let shown = format(one_of(
                &mut self.random,
                &[
                    "General",
                    "0.0000",
                    "#,##0.00##",
                    "_(* #,##0.000000_);[Red](0)",
                ],
            ));
            let part = self.random.u64(..payment.units);
            let (one, other) = (value(part), value(payment.units - part));
            match self.random.bool() {
                true => sheet.write_with_format(row, amount, value(payment.units), &shown)?,
                false => sheet.write_with_format(
                    row,
                    amount,
                    Formula::new(format!("{one}+{other}")).set_result((one + other).to_string()),
                    &shown,
                )?,
            };
        }
        if self.has_total {
            let row = top + 1 + self.payments.len() as u32;
            sheet.write(row, id, "Total")?.write_with_format(
                row,
                amount,
                value(self.total()),
                &format("0.00"),
            )?;
        }
        let (row, victim) = (top + 1 + self.victim as u32, &self.payments[self.victim]);
        let (cells, number) = (self.columns.map(|it| victim.text(it)), value(victim.units));
        match self.random.u32(..10) {
            0 => sheet.write(row, amount, 7)?.set_row_hidden(row)?,
            1 => {
                sheet.write_with_format(row, amount, 7, &Format::new().set_font_strikethrough())?
            }
            2 => sheet.write_with_format(row, amount, number + 0.00004, &format("0.0000"))?,
            3 => sheet.write_with_format(row, amount, number * 1e3, &format("0.0000,"))?,
            4 => {
                self.places
                    .push(format!("column {}", char::from(b'A' + amount as u8)));
                sheet.write(row, amount, 7)?.set_column_hidden(amount)?
            }
            5 => {
                self.places.push("\"Late\"".into());
                (0..5).fold(sheet, |sheet, column| sheet.clear_cell(row, column));
                book.add_worksheet()
                    .set_name("Late")?
                    .set_active(true)
                    .write_row(0, 0, cells)?
            }
            _ => return book.save_to_buffer(),
        };
        self.damage(row as usize);
        book.save_to_buffer()
    }

    /// Returns whether the file gave exactly the payments.
    fn check(&self, seed: u64, bytes: &[u8]) -> bool {
        let result = read(bytes);
        let rows = result.iter().flat_map(|it| &it.rows).map(|it| {
            [
                it.item.tx_id.clone(),
                order(it).payee,
                order(it).amount,
                order(it).asset,
            ]
        });
        let is_same = rows.eq(self
            .payments
            .iter()
            .map(|it| ["id", "payee", "amount", "asset"].map(|column| it.text(column))));
        let names_place = |note: &Note| self.places.iter().any(|it| note.to_string().contains(it));
        let is_right = match &result {
            Ok(sheet) if self.places.is_empty() => is_same && sheet.warnings.is_empty(),
            // A payment that is lost must stop `--yes`, so a plain warning is not enough for it.
            Ok(sheet) => {
                is_same
                    || sheet.warnings.iter().any(|(reason, note)| {
                        names_place(note)
                            && (reason.is_doubt() || sheet.rows.len() == self.payments.len())
                    })
            }
            Err(errors) => errors.iter().any(names_place),
        };
        assert!(
            is_right,
            "seed {seed}, {:?}: {}\n{:.900}",
            self.places,
            crate::told(bytes),
            String::from_utf8_lossy(bytes)
                .replace('\0', "")
                .escape_debug()
                .to_string()
        );
        is_same
    }
}

fn try_seeds(count: u64, write: fn(&mut Case) -> Vec<u8>) {
    let first = std::env::var("QUORATE_TEST_SEED").map_or(0, |it| it.parse().unwrap());
    let same = (first..first + count).filter(|seed| {
        let mut case = Case::new(*seed);
        let bytes = write(&mut case);
        case.check(*seed, &bytes)
    });
    let same = same.count() as u64;
    assert!(
        (count / 4..count * 3 / 4).contains(&same),
        "{same} of {count} files were read whole"
    );
}

#[test]
fn a_csv_file_gives_the_same_payments_or_names_the_damage() {
    try_seeds(5_000, Case::csv);
}

#[test]
fn a_workbook_gives_the_same_payments_or_names_the_damage() {
    try_seeds(300, |it| it.workbook().unwrap());
}

/// Names, each with the assets that agree with it on Ethereum mainnet.
const NAMES: [(&str, &str, &str); 12] = [
    ("Currency", "USD", "USDC"),
    ("Currency", "$", "USDC"),
    ("Currency", "euros", "EURe"),
    ("Token", "ETH", "ETH"),
    ("Token", "USDT", ""),
    ("Unit", "gwei", ""),
    ("Unit", "thousands", ""),
    ("Network", "Ethereum", "ETH USDC EURe"),
    ("Network", "Base", ""),
    ("Chain", "Sepolia", ""),
    ("Account", "ops", "ETH USDC EURe"),
    ("Account", "cold-reserve", ""),
];

#[test]
fn a_name_in_any_place_is_a_doubt_exactly_if_it_disagrees() {
    let first = std::env::var("QUORATE_TEST_SEED").map_or(0, |it| it.parse().unwrap());
    for seed in first..first + 1_000 {
        let mut case = Case::new(seed);
        let (amount, total, random) = (case.column("amount"), case.total(), &mut case.random);
        let (kind, name, agreeing) = one_of(random, &NAMES);
        let name = if random.bool() {
            name.to_uppercase()
        } else {
            name.into()
        };
        if random.bool() {
            let asset = case.payments[0].asset;
            case.payments.iter_mut().for_each(|it| it.asset = asset);
        }
        let line = |text: &dyn Fn(&str) -> String, more: [&str; 3]| {
            Vec::from_iter(
                case.columns
                    .map(text)
                    .into_iter()
                    .chain(more.map(String::from)),
            )
        };
        let mut rows = vec![line(
            &|it| it.into(),
            ["USD value", "department", "account"],
        )];
        rows.extend(
            case.payments
                .iter()
                .map(|it| line(&|column| it.text(column), ["$12.50", "Base", "6100"])),
        );
        let (mut heading, mut tab, mut concerned) =
            ("amount".to_owned(), "March".to_owned(), &case.payments[..]);
        let place = random.u32(..7);
        match place {
            0 => tab = format!("{kind} {name}"),
            1 if kind != "Account" => {
                heading = format!("Amount ({name})");
                rows[0][amount].clone_from(&heading);
            }
            2 => rows.insert(
                0,
                line(
                    &|it| {
                        if it == "amount" {
                            name.clone()
                        } else {
                            String::new()
                        }
                    },
                    [""; 3],
                ),
            ),
            3 => rows.push(vec![format!("{kind}: {name}")]),
            4 if kind == "Currency" => rows.push(line(
                &|it| match it {
                    "id" => format!("Total ({name})"),
                    "amount" => plain(&total.to_string(), -4),
                    _ => String::new(),
                },
                [""; 3],
            )),
            5 => {
                rows[0].push(one_of(random, &[kind, "Other"]).into());
                rows[1 + case.victim].push(name);
                concerned = &concerned[case.victim..=case.victim];
            }
            _ => rows.insert(0, vec![kind.into(), name]),
        }
        let bytes = if place == 0 || random.u32(..8) == 0 {
            let mut book = Workbook::new();
            book.add_worksheet()
                .set_name(&tab)
                .unwrap()
                .write_row_matrix(0, 0, &rows)
                .unwrap();
            book.save_to_buffer().unwrap()
        } else {
            String::from_iter(rows.iter().map(|it| it.join("\t") + "\n")).into()
        };
        let options = Options {
            headings: vec![("amount", heading)],
            decimal_mark: "point".parse().ok(),
            ..Options::default()
        };
        let found = reviewed(&bytes, &options, "1").map(|it| it.warnings);
        assert_eq!(
            found
                .as_ref()
                .map(|it| it.iter().any(|it| it.0 == Finding::FileDisagrees)),
            Ok(concerned.iter().any(|it| !agreeing.contains(it.asset))),
            "seed {seed}, {tab}: {rows:?} gave {found:?}"
        );
    }
}

fn check_saved(directory: &Path, count: u64) {
    for seed in 0..count {
        let mut case = Case::new(seed);
        case.workbook().unwrap();
        case.check(
            seed,
            &std::fs::read(directory.join(format!("{seed}.xlsx"))).unwrap(),
        );
    }
}

const SAVED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/files/libreoffice");

#[test]
fn so_do_the_workbooks_that_libreoffice_has_saved() {
    check_saved(Path::new(SAVED), KEPT);
}

#[test]
#[ignore = "make libreoffice"]
fn libreoffice_saves_two_hundred_workbooks() {
    let directory = tempfile::tempdir().unwrap();
    let (directory, saved) = (directory.path(), directory.path().join("saved"));
    let mut office = Command::new("soffice");
    office
        .env("HOME", directory)
        .args(["--headless", "--convert-to", "xlsx", "--outdir"])
        .arg(&saved);
    for seed in 0..200 {
        let path = directory.join(format!("{seed}.xlsx"));
        std::fs::write(&path, Case::new(seed).workbook().unwrap()).unwrap();
        office.arg(path);
    }
    assert!(
        office
            .output()
            .expect("LibreOffice Calc must be installed")
            .status
            .success()
    );
    check_saved(&saved, 200);
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        for name in (0..KEPT).map(|seed| format!("{seed}.xlsx")) {
            std::fs::copy(saved.join(&name), Path::new(SAVED).join(name)).unwrap();
        }
    }
}
