#!/usr/bin/env python3
"""Tests of book.py."""

import unittest

import book


def faults(page, **others):
    return list(book.faults({book.SUMMARY: "- [A](a.md)", "docs/a.md": page, "src/lib.rs": ""} | others))


class Check(unittest.TestCase):
    def test_files_folders_headings_and_urls_pass(self):
        page = "# `a.b`: C\n# D\n# D\n[1](#ab-c) [2](a.md#d-1) [3](../src) [4](../src/lib.rs) [5](https://example.org)"
        self.assertEqual(faults(page), [])

    def test_code_has_neither_links_nor_headings(self):
        page = "`[1](b.md)`\n```sh tour\n# comment\n[2](b.md)\n```\n[`3`](#comment)"
        self.assertEqual(faults(page), ["docs/a.md:6: #comment: the page has no such heading"])

    def test_each_kind_of_link_is_checked(self):
        for link in ["[1](b.svg)", "![1](b.svg)", "[1]: b.svg", '<img src="b.svg">']:
            self.assertEqual(faults(link), ["docs/a.md:1: b.svg: there is no such file"])

    def test_a_page_that_code_names_has_to_exist(self):
        self.assertEqual(faults("", alert="see docs/b.md."), ["alert:1: docs/b.md: there is no such file"])

    def test_a_page_has_to_be_in_the_summary(self):
        self.assertEqual(faults("[1](b.md)", **{"docs/b.md": ""}), ["docs/b.md: the page is not in docs/SUMMARY.md"])

    def test_a_feature_level_and_too_many_words_are_faults(self):
        self.assertEqual(faults("It needs feature\nlevel 9."), [f"docs/a.md: a feature level belongs in {book.UPGRADING}"])
        self.assertEqual(faults("a " * 88_000), ["docs: the manual has 88002 words, and may have 88000"])


class Preprocessor(unittest.TestCase):
    def test_what_is_outside_of_docs_becomes_a_chapter(self):
        links = "[1](../../Makefile) [2](../../helm/heronry/UPGRADING.md#a) [3](../decisions) [4](../SUMMARY.md)"
        page = book.chapter("A", "messaging/pubsub.md", links, [1])
        first, *added = book.chapters(book.preprocess({"items": [page]})["items"])
        files = ["repository/helm/heronry/UPGRADING.md", "source/Makefile.md"]
        expected = f"[1](../{files[1]}) [2](../{files[0]}#a) [3](../decisions/README.md) [4](../README.md)"
        self.assertEqual(first["content"], expected)
        self.assertEqual([chapter["path"] for chapter in added], ["repository.md", *files])


if __name__ == "__main__":
    unittest.main()
